"""Deferred saves and their retries."""

import math
from unittest.mock import Mock

from tars_settings.connection.saver import SAVE_RETRY_S, Saver
from tars_settings.errors import StorageError

CLOCK = Mock(monotonic=lambda: 100.0)


def test_the_earliest_request_decides_when_to_save():
    saver = Saver(Mock())
    assert saver.next_s == math.inf
    for due_s in (5, 3, 4):
        saver.schedule(due_s)
    assert saver.next_s == 3


def test_each_topic_is_saved_once_and_after_the_handler():
    saved = []
    saver = Saver(lambda topics: saved.append(set(topics)))
    saver.add(["a"])
    saver.add(["b"])
    saver.schedule(1)
    for _ in range(2):
        saver.save(lambda: saved.append("handler"), CLOCK)
    assert saved == ["handler", {"a", "b"}, "handler", set()]
    assert (saver.problem, saver.next_s) == ("", math.inf)


def test_a_failed_save_keeps_its_topics_and_its_first_message_until_a_retry_succeeds():
    save_topics = Mock(side_effect=[StorageError("disk full"), StorageError("other"), None])
    saver = Saver(save_topics)
    saver.add(["a"])
    for _ in range(2):
        saver.save(Mock(), CLOCK)
        assert saver.problem.startswith("disk full. ")
        assert saver.next_s == 100 + SAVE_RETRY_S
    saver.save(Mock(), CLOCK)
    save_topics.assert_called_with({"a"})
    assert (saver.problem, saver.next_s) == ("", math.inf)


def test_any_error_of_the_handler_is_a_problem_and_the_topics_are_still_saved():
    saver = Saver(save_topics := Mock())
    saver.save(Mock(side_effect=MemoryError), CLOCK)
    assert saver.problem.startswith("settings cannot be saved: MemoryError")
    save_topics.assert_called_once()
