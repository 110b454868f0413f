"""Random edits of dict entries in the browser, checked against real workers. `MODEL_SEED` chooses other edits.

Each scope has a worker that no narrower scope affects, so that worker runs exactly what the scope's page must show.
A failure prints the steps that led to it.
"""

import json
import os
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from itertools import count, cycle
from random import Random
from typing import Any, NamedTuple
from urllib.parse import unquote

import pytest
from playwright.sync_api import Locator, Page, expect
from pydantic import Field

from tars_settings import Live, Settings
from tars_settings.mask import MASK
from tars_settings.protocol.merge import merge
from tars_settings.protocol.names import quote_name
from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tests.support.web import serve_app
from tests.ui.actions import control, expire_in, push


class SttSettings(Settings, service="stt-worker"):
    serial: int = 0
    flags: dict[str, bool] = {"checkout": False, "search": True, "v1.2": False}
    limits: dict[str, int] = {"free": 1, "pro": 2, "team": 3}
    urls: dict[str, str] = {"db": "pg://app:first@db/0", "docs": "http://docs/"}
    untyped: dict[str, Any] = {"retries": 3, "mode": "fast", "debug": False}
    routes: dict[str, int] = Field(default_factory=dict)


SERVICE, GROUP, HOST = SCOPES = ("stt-worker", "stt-worker@oslo", "stt-worker@hall")
NAMES = {
    "flags": ["checkout", "search", "v1.2", "beta", "dark"],
    "limits": ["free", "pro", "team", "trial", "staff"],
    "urls": ["db", "docs", "cache", "queue"],
    "untyped": ["retries", "mode", "debug", "depth"],
    "routes": ["north", "east", "south"],
}
"""The dicts, and the names that their entries can have."""
EFFECTS = {"switch", "type", "add", "discard", "reset", "reset all", "as JSON", "delete", "search", "temporary"}
EFFECTS |= {"other operator", "conflict", "push above a reset", *SCOPES, *NAMES}
"""What must have taken effect at least once. A scope or dict has if a push to it has changed a worker."""
MIN_PUSHES, MAX_PUSHES = 12, 60
STEPS_PER_PUSH = 6

ABSENT, INHERITED, HIDDEN = "<absent>", "<inherited>", "<hidden>"
READ_FIELDS = """(fields) => fields.map((it) => ({
  label: it.ariaLabel,
  is_switch: it.role === "switch",
  is_read_only: Boolean(it.readOnly),
  text: it.role === "switch" ? String(it.checked) : it.value,
  placeholder: it.selectedOptions?.[0].text ?? it.placeholder,
}))"""
READ_REVIEW = """(lines) => lines.map((it) => ({
  label: it.querySelector("strong").textContent,
  old: it.querySelector("del")?.textContent,
  new: it.querySelector("ins")?.textContent,
}))"""


class Key(NamedTuple):
    setting: str
    name: str

    def __str__(self) -> str:
        return f"{self.setting}.{self.name}"


Entries = dict[Key, Any]


class Edit(NamedTuple):
    kind: str
    value: Any
    """The new value, `ABSENT` or `INHERITED`."""


class Input(NamedTuple):
    """A field of the page."""

    label: str
    is_switch: bool
    is_read_only: bool
    text: str
    placeholder: str


def flatten(values: dict[str, Any]) -> Entries:
    entries = {}
    for setting in NAMES:
        for name, value in values.get(setting, {}).items():
            entries[Key(setting, name)] = value
    return entries


def changed_keys(before: Entries, after: Entries) -> set[Key]:
    """Return the keys whose values differ. Unlike `==`, this tells `1` from `True`."""
    return {key for key in before | after if repr(before.get(key)) != repr(after.get(key))}


def to_text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)


def from_text(text: str) -> Any:
    with suppress(ValueError):
        return json.loads(text)
    return text


def is_shown_as(value: Any, shown: Any) -> bool:
    """Return whether the page's rendering of a value is true. A mask stands for a part, and `HIDDEN` for a URL."""
    if shown == HIDDEN:
        return str(value).startswith(("pg://", "http://"))
    if not isinstance(value, str) or not isinstance(shown, str) or value == ABSENT:
        return repr(value) == repr(shown)
    return bool(re.fullmatch(".+".join(map(re.escape, shown.split(MASK))), value))


def read_editor(inputs: dict[str, Input], setting: str) -> dict[str, Any] | None:
    """Return the entries that a dict's editor shows, or None if it hides the whole dict as a secret."""
    if whole := inputs.get(setting):
        if whole.text:
            return json.loads(whole.text)
        return {} if whole.placeholder == "empty" else None
    entries = {}
    for label, field in inputs.items():
        parent, _, name = label.partition(".")
        if parent == setting and (field.text or field.placeholder != "not set"):
            entries[name] = from_text(field.text) if field.text else HIDDEN
    return entries


class Form:
    """Reads and operates the page by the accessible names of its fields and buttons."""

    def __init__(self, page: Page) -> None:
        self.page = page
        self.review = page.get_by_role("form", name="Your changes")

    def inputs(self) -> dict[str, Input]:
        """Return the fields of the settings list by their decoded labels."""
        fields = self.page.locator(".settings li :is(input, select, textarea)").evaluate_all(READ_FIELDS)
        return {unquote(field["label"]): Input(**field) for field in fields}

    def buttons(self, verbs: str) -> dict[str, Locator]:
        """Return the buttons whose names start with one of the *verbs*, by the setting or entry that they act on."""
        labels = self.page.locator(".settings button[aria-label]").evaluate_all("all => all.map(it => it.ariaLabel)")
        return {unquote(it.split()[-1]): control(self.page, it) for it in labels if re.match(verbs, it)}

    def search(self, words: str) -> None:
        self.page.get_by_role("searchbox", name="Search", exact=True).fill(words)

    def enter(self, key: Key, value: Any) -> None:
        """Give an entry a value in its own field, or in its dict's JSON if the page shows that."""
        inputs = self.inputs()
        if key.setting in inputs:
            entries = json.loads(inputs[key.setting].text or "{}") | {key.name: value}
            kept = {name: it for name, it in entries.items() if it != ABSENT}
            control(self.page, key.setting).fill(json.dumps(kept))
            return
        if str(key) not in inputs:
            control(self.page, f"New entry in {key.setting}").fill(key.name)
            control(self.page, f"Add an entry to {key.setting}").click()
            inputs = self.inputs()
        field = control(self.page, inputs[str(key)].label)
        if inputs[str(key)].is_switch:
            field.set_checked(value)
        elif field.evaluate("it => it.localName") == "select":
            field.select_option(to_text(value))
        else:
            field.fill(to_text(value))

    def read_review(self) -> tuple[Entries, Entries]:
        """Wait for the review of the current edits, and return the old and the new values that it lists."""
        expect(self.review.locator(".plan")).to_have_attribute("aria-busy", "false")
        assert self.review.locator(".error").all_inner_texts() == []
        sides: dict[str, Entries] = {"old": {}, "new": {}}
        for line in self.review.locator(".diff li").evaluate_all(READ_REVIEW):
            setting, _, name = re.sub(r'\["(.*)"\]', r".\1", line["label"]).partition(".")
            for side, entries in sides.items():
                if line[side] and name:
                    entries[Key(setting, name)] = from_text(line[side])
                elif line[side]:
                    entries |= flatten({setting: json.loads(line[side])})
        return sides["old"], sides["new"]


class Operator:
    """Takes random steps on the page, and remembers what they ask for. A step that is not possible does nothing."""

    def __init__(self, page: Page, fleet: InMemoryFleet, workers: dict[str, Live[SttSettings]], seed: str) -> None:
        self.page, self.form, self.fleet, self.workers = page, Form(page), fleet, workers
        self.random = Random(seed)
        self.numbers = count(10)
        self.scope = SERVICE
        self.edits: dict[Key, Edit] = {}
        self.reset_dicts: set[str] = set()
        self.effects: set[str] = set()

    # Ground truth

    def running(self, scope: str) -> Entries:
        return flatten(self.workers[scope].current.model_dump())

    def pushed(self, scope: str) -> Entries:
        """Return the entries that a scope sets itself."""
        return flatten(merge(self.fleet.assignments(scope)))

    def inherited(self, key: Key) -> Any:
        """Return what an entry is once this scope no longer sets it."""
        if self.scope != SERVICE:
            return self.running(SCOPES[SCOPES.index(self.scope) - 1]).get(key, ABSENT)
        is_whole = any(it.key == key.setting and not it.is_unset for it in self.fleet.assignments(SERVICE))
        if is_whole and key.setting not in self.reset_dicts:  # A whole dict replaces the default.
            return ABSENT
        return flatten(SttSettings.model_construct().model_dump()).get(key, ABSENT)

    def all_edits(self) -> dict[Key, Edit]:
        """Return the pending edits, with one for each entry of a dict that is reset."""
        resets = {}
        for setting in sorted(self.reset_dicts):
            resets |= {Key(setting, name): Edit("reset all", INHERITED) for name in NAMES[setting]}
        return resets | self.edits

    def wanted(self) -> Entries:
        """Return what the scope's worker must run after a push of the pending edits."""
        entries = self.running(self.scope)
        for key, edit in self.all_edits().items():
            entries[key] = self.inherited(key) if edit.value == INHERITED else edit.value
        return {key: value for key, value in entries.items() if value != ABSENT}

    # Steps

    def take_step(self) -> None:
        steps = [self.switch, self.type, self.add, self.discard, self.reset, self.reset_all, self.edit_as_json]
        steps += [self.delete, self.search, self.let_other_operator_push]
        self.random.choice(steps)()

    def new_value(self, key: Key) -> Any:
        """Return a value that the entry does not have. Apart from a flag's, no entry has had it before."""
        if key.setting == "flags" or key.name == "debug":
            return not self.wanted().get(key, False)
        number = next(self.numbers)
        if key.setting == "urls":
            return f"pg://app:pw{number}@db/{number}"
        return f"mode{number}" if key.name == "mode" else number

    def editable_keys(self) -> list[Key]:
        """Return the entries that have a field, or that can get one. A dict that is reset as a whole has none."""
        inputs, keys = self.form.inputs(), []
        for setting, names in NAMES.items():
            if setting not in inputs or not inputs[setting].is_read_only:
                keys += [Key(setting, name) for name in names]
        # A second edit could restore the dict, and JSON that is submitted unchanged pins it.
        return [key for key in keys if key not in self.edits or key.setting not in inputs]

    def edit_one(self, kind: str, keys: list[Key]) -> None:
        if keys:
            key = self.random.choice(keys)
            value = self.new_value(key)
            print(f"  {kind}: {key} = {value}")
            self.form.enter(key, value)
            self.edits[key] = Edit(kind, value)

    def switch(self) -> None:
        inputs = self.form.inputs()
        self.edit_one("switch", [key for key in self.wanted() if str(key) in inputs and inputs[str(key)].is_switch])

    def type(self) -> None:
        wanted = self.wanted()
        self.edit_one("type", [key for key in self.editable_keys() if key in wanted and key.setting != "flags"])

    def add(self) -> None:
        wanted = self.wanted()
        self.edit_one("add", [key for key in self.editable_keys() if key not in wanted])

    def search(self) -> None:
        """Edit an entry while a search hides the others."""
        inputs = self.form.inputs()
        key = self.random.choice([key for key in self.wanted() if str(key) in inputs] or [None])
        if key:
            self.form.search(key.name)
            found = self.form.inputs()
            assert str(key) in found
            assert "serial" not in found
            self.edit_one("search", [key])
            self.form.search("")

    def press_one(self, verbs: str, targets: list[str] | None = None) -> str:
        """Press a random button, and return the setting or entry that it acts on. Empty if there is no button."""
        buttons = self.form.buttons(verbs)
        targets = [it for it in buttons if targets is None or it in targets]
        if not targets:
            return ""
        target = self.random.choice(targets)
        print(f"  press: {buttons[target].get_attribute('aria-label')}")
        buttons[target].click()
        return target

    def forget(self, target: str) -> None:
        """Drop the pending edits of a dict or an entry."""
        self.reset_dicts.discard(target)
        self.edits = {key: edit for key, edit in self.edits.items() if target not in (key.setting, str(key))}

    def discard(self) -> None:
        if target := self.press_one("Discard"):
            self.forget(target)
            self.effects.add("discard")

    def reset(self) -> None:
        keys = {str(key): key for key in self.running(self.scope)}
        if target := self.press_one("Reset|Remove", list(keys)):
            assert keys[target] in self.pushed(self.scope)
            self.edits[keys[target]] = Edit("reset", INHERITED)
            if self.scope != SERVICE and self.random.random() < 0.5:
                self.push_as_other_operator(SCOPES[SCOPES.index(self.scope) - 1], keys[target])
                self.effects.add("push above a reset")

    def reset_all(self) -> None:
        """Reset a dict of which this scope sets several entries."""
        sizes = Counter(key.setting for key in self.pushed(self.scope))
        if setting := self.press_one("Reset", [setting for setting in NAMES if sizes[setting] > 1]):
            self.forget(setting)
            if setting in self.form.inputs():
                self.reset_dicts.add(setting)
            else:  # The page has reset each entry, and each has a Discard of its own.
                own = [key for key in self.pushed(self.scope) if key.setting == setting]
                self.edits |= dict.fromkeys(own, Edit("reset all", INHERITED))
            if self.random.random() < 0.5:
                self.edit_one("type", [key for key in self.editable_keys() if key.setting == setting])

    def edit_as_json(self) -> None:
        if setting := self.press_one("As JSON"):
            self.edit_one("as JSON", [key for key in self.editable_keys() if key.setting == setting])

    def delete(self) -> None:
        """Delete a default entry in the JSON. Only a service can, and only if that copies no temporary value."""
        busy = {it.key.partition(".")[0] for it in self.fleet.assignments(SERVICE) if it.for_s}
        busy |= {key.setting for key in self.all_edits()}
        keys = [key for key in self.running(SERVICE) if key not in self.pushed(SERVICE) and key.setting not in busy]
        if self.scope != SERVICE or not keys:
            return
        key = self.random.choice(keys)
        if self.press_one("As JSON", [key.setting]):
            print(f"  delete: {key}")
            self.form.enter(key, ABSENT)
            self.edits[key] = Edit("delete", ABSENT)

    def let_other_operator_push(self) -> None:
        """Push an entry to this scope or above it, often one that is being edited."""
        edited = [key for key in self.edits if key.setting in ("limits", "urls")]
        others = [key for key in self.editable_keys() if key not in self.edits]
        key = self.random.choice(edited if edited and self.random.random() < 0.6 else others)
        scope = self.random.choice([self.scope, *SCOPES[: SCOPES.index(self.scope) + 1]])
        self.push_as_other_operator(scope, key)

    def push_as_other_operator(self, scope: str, key: Key) -> None:
        """Push a new value from outside the page, and resolve any conflict on the page."""
        value, before = self.new_value(key), self.running(self.scope)
        print(f"  ben pushes to {scope}: {key} = {value}")
        self.fleet.push(scope, {f"{key.setting}.{quote_name(key.name)}": value}, by="ben")
        self.wait_for_page()
        if self.running(self.scope) != before:
            self.effects.add("other operator")
        for alert in reversed(self.page.locator(".settings").get_by_role("alert").all()):
            target = unquote(alert.evaluate("it => it.closest('.notes').id").removeprefix("notes-"))
            assert target in (key.setting, str(key))
            choice = self.random.choice(["Keep mine", "Use theirs"])
            print(f"  press: {choice}, {target}")
            alert.get_by_role("button", name=choice).click()
            if choice == "Use theirs":
                self.forget(target)
            self.effects.add("conflict")

    def wait_for_page(self) -> None:
        """Wait until the page has all earlier pushes, which it has once it shows a later one."""
        serial = next(self.numbers)
        self.fleet.push(SERVICE, {"serial": serial}, by="ben")
        self.page.evaluate("dispatchEvent(new Event('refresh'))")
        expect(control(self.page, "serial")).to_have_value(str(serial))

    def open(self, scope: str) -> None:
        print(f"open {scope}")
        self.scope, self.edits, self.reset_dicts = scope, {}, set()
        self.page.evaluate("scope => location.hash = scope", scope)
        expect(self.page).to_have_title(re.compile(f"^{scope} "))
        self.wait_for_page()
        while self.press_one("As entries"):
            pass

    # Checks

    def check_editor(self) -> None:
        """Check that every editor shows what the worker will run."""
        wanted, inputs = self.wanted(), self.form.inputs()
        for setting in NAMES:
            shown = read_editor(inputs, setting)
            if shown is None:
                assert setting == "urls"
                assert setting in self.reset_dicts
                continue
            entries = {key.name: value for key, value in wanted.items() if key.setting == setting}
            assert shown.keys() == entries.keys(), f"the editor of {setting} shows {shown}, not {entries}"
            for name, value in entries.items():
                assert is_shown_as(value, shown[name]), f"the editor of {setting} shows {shown}, not {entries}"

    def push_and_check(self) -> None:
        """Push the pending edits, and compare the editor, the review and the stored values with the workers."""
        self.check_editor()
        edits, wanted = self.all_edits(), self.wanted()
        running = {scope: self.running(scope) for scope in SCOPES}
        assignments = {scope: self.fleet.assignments(scope) for scope in SCOPES}
        pushed = self.pushed(self.scope)
        changed = changed_keys(running[self.scope], wanted)
        if not self.form.review.count():
            assert not changed
            return

        is_temporary = self.random.random() < 0.3 and all(it.value not in (ABSENT, INHERITED) for it in edits.values())
        print("  push for a while" if is_temporary else "  push")
        if is_temporary:
            expire_in(self.page, "1 hour")
        self.form.search(self.random.choice(["", "", "limits", "checkout"]))
        old, new = self.form.read_review()
        push(self.page)
        expect(self.page.get_by_label("Last push").get_by_role("button", name="Close")).to_be_visible()
        assert self.page.get_by_label("Last push").locator(".error").all_inner_texts() == []
        self.form.search("")
        self.fleet.settle()

        assert not changed_keys(self.running(self.scope), wanted), f"{self.running(self.scope)} is not {wanted}"
        # The review also lists an edit that changes only where the value comes from.
        assert changed <= {*old, *new} <= edits.keys()
        for key in old | new:
            assert is_shown_as(running[self.scope].get(key, ABSENT), old.get(key, ABSENT)), f"{key} in {old}"
            assert is_shown_as(wanted.get(key, ABSENT), new.get(key, ABSENT)), f"{key} in {new}"

        for scope in SCOPES:
            may_change = changed if SCOPES.index(scope) >= SCOPES.index(self.scope) else set()
            assert changed_keys(running[scope], self.running(scope)) <= may_change
            assert scope == self.scope or self.fleet.assignments(scope) == assignments[scope]
        self.check_stored(pushed, edits)
        made = [it for it in self.fleet.assignments(self.scope) if it.epoch == self.fleet.last_epoch(self.scope)]
        assert all(bool(it.for_s) == is_temporary for it in made)

        for key in changed:
            self.effects |= {edits[key].kind, key.setting, self.scope}
        if changed and is_temporary:
            self.effects.add("temporary")

    def check_stored(self, before: Entries, edits: dict[Key, Edit]) -> None:
        """Check that the scope has dropped what was reset, and has pinned no default or inherited entry."""
        after = self.pushed(self.scope)
        whole = {key.setting for key, edit in edits.items() if edit.kind == "delete"}  # That pins the other defaults.
        assert {key for key in changed_keys(before, after) if key.setting not in whole} <= edits.keys()
        assert not [key for key, edit in edits.items() if edit.value == INHERITED and key in after]


@pytest.fixture(scope="module")
def fleet() -> Iterator[InMemoryFleet]:
    with InMemoryFleet() as fleet:
        yield fleet


@pytest.fixture(scope="module")
def workers(fleet: InMemoryFleet) -> dict[str, Live[SttSettings]]:
    return {
        SERVICE: fleet.join(SttSettings, instance="kitchen"),
        GROUP: fleet.join(SttSettings, instance="studio", groups=["oslo"]),
        HOST: fleet.join(SttSettings, instance="hall", groups=["oslo"]),
    }


@pytest.fixture(scope="module")
def address(fleet: InMemoryFleet, workers: object) -> Iterator[str]:
    with serve_app(create_app(fleet, lambda _: "ann")) as address:
        yield address


@pytest.mark.timeout(600)
def test_workers_run_what_the_editor_and_the_review_showed(
    page: Page, fleet: InMemoryFleet, workers: dict[str, Live[SttSettings]]
) -> None:
    operator = Operator(page, fleet, workers, seed=f"entries {os.environ.get('MODEL_SEED', '')}")
    for number, scope in zip(range(MAX_PUSHES), cycle(SCOPES)):
        if number >= MIN_PUSHES and operator.effects == EFFECTS:
            break
        operator.open(scope)
        operator.check_editor()
        for _ in range(STEPS_PER_PUSH):
            operator.take_step()
        operator.push_and_check()
    assert operator.effects == EFFECTS
