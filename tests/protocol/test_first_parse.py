"""No thread is the first to use a struct for parsing. Before version 0.23, msgspec can crash if two of them are."""

import ast
import json
import subprocess
import sys
from pathlib import Path

import tars_settings

PACKAGE = Path(tars_settings.__file__).parent
PARSERS = ("parse_json", "parse_with_source")
PROGRAM = """
import importlib, json, sys
import msgspec

def record(frame, event, _):
    if event == "call" and frame.f_code.co_name == "get_class_annotations":
        print(module_name, text)

for module_name, text in json.loads(sys.argv[1]):
    content_type = eval(text, vars(importlib.import_module(module_name)))
    sys.setprofile(record)
    msgspec.json.Decoder(content_type)
    sys.setprofile(None)
"""


def find_parsed_types():
    """Return the module and the source of each type that is passed to a parser."""
    found = []
    for path in sorted(PACKAGE.rglob("*.py")):
        source = path.read_text()
        if not any(parser in source for parser in PARSERS):
            continue
        module_name = ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts)
        calls = [node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call)]
        found += [(module_name, ast.unparse(call.args[1])) for call in calls if ast.unparse(call.func) in PARSERS]
    return [(module_name, text) for module_name, text in found if text != "content_type"]


def test_importing_a_module_prepares_every_type_that_it_parses():
    types = find_parsed_types()
    assert ("tars_settings.schema.model", "Schema") in types
    unprepared = ("msgspec", "defstruct('Unprepared', [('number', int)])")
    output = subprocess.check_output([sys.executable, "-c", PROGRAM, json.dumps([*types, unprepared])], text=True)
    assert set(output.splitlines()) == {" ".join(unprepared)}
