"""Which edits of an application's source code change the digests of its settings class."""

import sys
from collections.abc import Callable, Mapping
from datetime import date
from decimal import Decimal
from importlib.util import module_from_spec, spec_from_file_location
from itertools import count
from pathlib import Path
from types import ModuleType
from typing import Annotated, Any, Literal

import pytest
from pydantic import Field, create_model

from tars_settings.settings.fingerprints.digests import MAX_HELPERS, digests, fingerprints
from tars_settings.settings.fingerprints.source_code import function_source, module_source

Load = Callable[..., ModuleType]

HELPERS = """
def shared(value):
    return value + 100

def imported(value):
    return value + 101
"""
APPLICATION = """
import functools, os
from typing import Annotated
from pydantic import AfterValidator, BaseModel, Field, PlainSerializer, field_validator, model_validator
from tars_settings import Settings
import release_helpers
from release_helpers import imported

LIMIT = 200
WORDS = ["yes"]
UNUSED = 201
FROM_ENVIRONMENT = int(os.environ.get("RELEASE_LIMIT", 0))
if True:
    NUMBER, TEXT = 202, "hunter2"

def helper(value):
    return helper(value - 203) if value > LIMIT else value

def scale(value, factor):
    return value * factor * 204

def above(bound):
    def check(value):
        return max(value, bound)
    return check

def logged(function):
    @functools.wraps(function)
    def wrapper(value):
        return function(value)
    return wrapper

@logged
def decorated(value):
    return value + 205

class Node(BaseModel):
    children: list["Node"] = []
    default: Annotated[int, AfterValidator(lambda value: value + 206)] = 0

    def model_post_init(self, context):
        assert 207

class Base(Settings): inline: str = os.getenv("INLINE", "208")

class App(Base):
    model_config = {"env_file": ".env.209", "title": "210"}
    direct: int = 0
    constants: int = 0
    modules: int = 0
    partial: Annotated[int, AfterValidator(functools.partial(scale, factor=2))] = 0
    closure: Annotated[int, AfterValidator(above(211))] = 0
    wrapped: Annotated[int, AfterValidator(decorated)] = 0
    tree: Node | None = None
    library: Annotated[str, AfterValidator(os.path.basename)] = ""
    shown: Annotated[int, PlainSerializer(lambda value: value + 212)] = 0
    plain: int = 213
    renamed: int = Field(default=0, alias="old_name")
    host: str = os.getenv("HOST", "214")

    @field_validator("direct")
    @classmethod
    def _direct(cls, value, info):
        return helper(value) + 215 if any(name in ("other", "old_name") for name in info.data) else 0

    @field_validator("constants")
    @classmethod
    def _constants(cls, value):
        return value if TEXT in WORDS else NUMBER + FROM_ENVIRONMENT

    @field_validator("modules")
    @classmethod
    def _modules(cls, value):
        return release_helpers.shared(imported(value))

    @property
    def total(self):
        local: str = os.getenv("LOCAL", "")
        return self.plain + 216

    @model_validator(mode="after")
    def _whole(self):
        assert self.total != 217
        return self

    def model_post_init(self, context):
        assert self.model_dump() != 218

    def __init__(self, **values):
        super().__init__(**values, direct=219)
"""


@pytest.fixture
def load(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Load:
    """Import source code from a new file, in place of the module of that name."""
    numbers = count()

    def load(source: str, name: str = "release") -> ModuleType:
        path = tmp_path / f"release{next(numbers)}.py"
        path.write_text(source)
        spec = spec_from_file_location(name, path)
        module = module_from_spec(spec)
        monkeypatch.setitem(sys.modules, name, module)
        exec(compile(source, path, "exec"), vars(module))
        return module

    return load


def release(load: Load, edits: Mapping[str, str] = {}) -> Any:
    helpers, application = HELPERS, APPLICATION
    for old, new in edits.items():
        assert (helpers + application).count(old) == 1
        helpers, application = helpers.replace(old, new), application.replace(old, new)
    load(helpers, "release_helpers")
    return load(application).App


def code_digests(model: Any) -> dict[str, str]:
    return digests(model).code


def changed(before: dict[str, str], after: dict[str, str]) -> set[str]:
    return {name for name, _ in before.items() ^ after.items()}


def test_each_digest_lists_the_fields_that_its_code_mentions(load: Load) -> None:
    model = release(load)
    assert {name: it.reads for name, it in fingerprints(model).items()} == {
        **{f"field:{name}": set() for name in ("constants", "modules", "partial", "closure", "wrapped", "tree")},
        "field:direct": {"renamed"},
        "model:_whole": {"plain"},
        "model:model_post_init": set(model.model_fields),
        "model:__init__": {"direct"},
        "default:inline": set(),
        "default:host": set(),
        "files": set(),
    }


@pytest.mark.parametrize(
    "affected",
    [
        {"215": "field:direct", "100": "field:modules", "206": "field:tree", "217": "model:_whole", "209": "files"},
        {"203": "field:direct", "101": "field:modules", "207": "field:tree", "216": "model:_whole"},
        {"200": "field:direct", "202": "field:constants", "204": "field:partial", "208": "default:inline"},
        {'"yes"': "field:constants", "211": "field:closure", "205": "field:wrapped", "214": "default:host"},
        {"218": "model:model_post_init", "219": "model:__init__"},
    ],
)
def test_an_edit_changes_only_the_digest_of_the_code_that_uses_it(load: Load, affected: dict[str, str]) -> None:
    before = code_digests(release(load))
    assert changed(before, code_digests(release(load, dict.fromkeys(affected, "999")))) == set(affected.values())


def test_unrelated_code_layout_and_the_environment_change_no_digest(
    load: Load, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = code_digests(release(load))
    monkeypatch.setenv("RELEASE_LIMIT", "5")
    edits = dict.fromkeys(("201", "210", "212", "213", "hunter2"), "999") | {"def helper": "\n\ndef   helper"}
    assert code_digests(release(load, edits)) == before


def test_a_digest_describes_the_running_code_after_a_deployment_replaces_its_files(load: Load, tmp_path: Path) -> None:
    load(HELPERS, "release_helpers")
    source = """
from typing import Annotated
from pydantic import AfterValidator
from tars_settings import Settings
import os, release_helpers

class App(Settings):
    size: Annotated[int, AfterValidator(release_helpers.shared)] = 0
    host: str = os.getenv("HOST", "")
"""
    before = code_digests(load(source).App)
    load(HELPERS, "release_helpers")
    model = load(source).App
    for path in tmp_path.glob("*.py"):
        path.write_text("def replaced(): pass\n" * 20)
    assert code_digests(model) == before


@pytest.mark.parametrize(("edited", "is_covered"), [(MAX_HELPERS, True), (MAX_HELPERS + 1, False)])
def test_a_digest_covers_a_limited_number_of_helpers(load: Load, edited: int, is_covered: bool) -> None:
    chain = "".join(f"def f{number}(value): return f{number + 1}(value)\n" for number in range(MAX_HELPERS + 2))
    source = f"""
from typing import Annotated
from pydantic import AfterValidator, BaseModel
{chain}
class App(BaseModel):
    size: Annotated[int, AfterValidator(f0)]
"""
    before = code_digests(load(source).App)
    after = code_digests(load(source.replace(f"return f{edited + 1}(", f"return -f{edited + 1}(")).App)
    assert (before != after) is is_covered


def test_without_source_code_a_digest_covers_the_names_in_a_validator(load: Load, tmp_path: Path) -> None:
    def digest(call: str) -> dict[str, str]:
        source = f"""
import os, pydantic
os.remove(__file__)

class App(pydantic.BaseModel):
    @pydantic.model_validator(mode="after")
    def _check(self):
        return {call}(self)
"""
        return code_digests(load(source).App)

    assert digest("min") == digest("min") != digest("max")


def digests_of_field(annotation: Any) -> dict[str, str]:
    return code_digests(create_model("App", value=(annotation, ...)))


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (Annotated[int, Field(multiple_of=2)], Annotated[int, Field(multiple_of=3)]),
        (Annotated[Decimal, Field(max_digits=2)], Annotated[Decimal, Field(decimal_places=2)]),
        (float, Annotated[float, Field(allow_inf_nan=False)]),
        (Annotated[date, Field(gt=date(2026, 1, 1))], Annotated[date, Field(gt=date(2026, 1, 2))]),
        (dict[str, int], Annotated[dict[str, int], Field(max_length=2)]),
        (dict[str, int], dict[int, int]),
        (dict[Literal["a"], int], dict[Literal["b"], int]),
        (dict[str, int], dict[Annotated[str, Field(pattern="a")], int]),
    ],
)
def test_a_constraint_that_the_schema_lacks_changes_the_digest(before: Any, after: Any) -> None:
    assert changed(digests_of_field(before), digests_of_field(after)) == {"field:value"}


@pytest.mark.parametrize(
    "annotation",
    [Annotated[int, Field(gt=1)], Annotated[list[int], Field(max_length=2)], dict[str, int], dict[Any, int], dict],
)
def test_a_field_that_the_schema_describes_fully_has_no_digest(annotation: Any) -> None:
    assert digests_of_field(annotation) == {}


def test_a_module_without_source_code_is_empty() -> None:
    assert (module_source("sys"), module_source("not.imported")) == ("", "")


def test_a_function_is_read_from_its_own_file_whatever_module_it_claims(load: Load) -> None:
    function = load("def first(): return 1\n", "release_helpers").first
    function.__module__ = load("def second(): return 2\n").__name__
    assert function_source(function) == "def first(): return 1\n"


def test_the_digest_of_the_files_depends_on_the_options_and_not_on_their_spelling(load: Load) -> None:
    def digest(definition: str) -> str:
        return code_digests(load(f"from tars_settings import Settings\nclass App{definition}\n").App)["files"]

    spellings = [
        "(Settings, env_file='a'): pass",
        "(Settings):\n    model_config = dict(env_file='a', title='b')",
        "(Settings):\n    model_config = {**{'title': 'c'}, 'env_file': 'a'}",
    ]
    assert len(set(map(digest, spellings))) == 1
    assert digest(spellings[0]) != digest("(Settings, secrets_dir='a'): pass")


WITH_CONTEXT = """
from typing import ClassVar
from pydantic import BaseModel, RedisDsn, field_validator
from tars_settings import Settings
import release_tables
from release_constants import PREFIX
from release_unused import UNUSED
try:
    from ..release_constants import PREFIX
except ImportError:
    pass

class Limits(BaseModel):
    length: int = 300

class Database(BaseModel):
    pool: int = 301

class App(Settings):
    SUFFIX: ClassVar[str] = "302"
    database: Database = Database()
    cache: RedisDsn
    key: str = "303"
    # more

    @field_validator("key")
    @classmethod
    def is_issued(cls, key):
        assert key.startswith(PREFIX) and key.endswith(cls.SUFFIX) and len(key) < Limits().length
        if key:
            assert key not in release_tables.REVOKED
        return key
"""
IMPORTED = {
    "release_constants": "PREFIX = '304'",
    "release_tables": "REVOKED = ['305']",
    "release_unused": "UNUSED = '306'",
}


@pytest.mark.parametrize(
    ("old", "new", "affected"),
    [
        pytest.param("300", "999", {"field:key"}, id="a field of a model that is no setting"),
        pytest.param("302", "999", {"field:key"}, id="class attribute"),
        pytest.param("304", "999", {"field:key"}, id="imported constant"),
        pytest.param("305", "999", {"field:key"}, id="constant of an imported module"),
        pytest.param("        return key", "            return key", {"field:key"}, id="indentation"),
        pytest.param("RedisDsn", "HttpUrl", {"field:cache"}, id="URL schemes"),
        pytest.param("301", "999", set(), id="nested setting"),
        pytest.param("303", "999", set(), id="setting"),
        pytest.param("306", "999", set(), id="unrelated module"),
        pytest.param("# more", 'rate: int = 1\n    """Per second."""  \n    # A comment', set(), id="new setting"),
        pytest.param("import ClassVar", "import ClassVar, Literal", set(), id="import from a library"),
    ],
)
def test_an_edit_around_a_validator_changes_only_its_context(load, old, new, affected):
    def digest(old, new, name):
        for module, source in IMPORTED.items():
            load(source.replace(old, new), module)
        return digests(load(WITH_CONTEXT.replace(old, new), name).App)

    before, after = digest("", "", "on_worker"), digest(old, new, "in_check")
    assert before.code == after.code
    assert changed(before.context, after.context) == affected
