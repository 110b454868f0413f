"""Steps are shown by the display of the thread that runs them."""

from collections.abc import Iterator
from contextlib import contextmanager
from threading import Thread

from tars_settings.progress import Display, blocking_step, use_display


def recorder(events: list[str]) -> Display:
    @contextmanager
    def display(description: str) -> Iterator[None]:
        events.append(f"show {description}")
        yield
        events.append(f"hide {description}")

    return display


@blocking_step("a")
def work(events: list[str]) -> None:
    events.append("work")


def test_a_step_is_shown_while_it_runs_and_only_inside_the_block() -> None:
    events: list[str] = []
    with use_display(recorder(events)):
        work(events)
    work(events)
    assert events == ["show a", "work", "hide a", "work"]


def test_the_outer_display_returns_after_an_inner_block() -> None:
    events: list[str] = []
    with use_display(recorder(events)):
        with use_display(None):
            work(events)
        work(events)
    assert events == ["work", "show a", "work", "hide a"]


def test_the_steps_of_another_thread_are_not_shown() -> None:
    events: list[str] = []
    with use_display(recorder(events)):
        thread = Thread(target=work, args=(events,))
        thread.start()
        thread.join()
    assert events == ["work"]
