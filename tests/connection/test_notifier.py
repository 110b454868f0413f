"""Waiting for a condition in threads and in tasks."""

import asyncio
import threading

from tars_settings.connection import notifier as module
from tars_settings.connection.notifier import Notifier


def test_a_wait_returns_the_last_result_of_its_condition():
    notifier = Notifier()
    assert notifier.wait(lambda: "done") == asyncio.run(notifier.wait_async(lambda: "done")) == "done"
    assert notifier.wait(list, 0.001) == asyncio.run(notifier.wait_async(list, 0.001)) == []


def test_a_waiting_thread_retries_although_nobody_notifies_it(monkeypatch):
    monkeypatch.setattr(module, "RETRY_S", 0.001)
    notifier, retries = Notifier(), []
    notifier.retry = lambda: retries.append(1)
    assert notifier.wait(lambda: len(retries) == 3, 5)


def test_another_thread_wakes_a_task():
    notifier, values = Notifier(), []

    async def main():
        task = asyncio.create_task(notifier.wait_async(lambda: values))
        await asyncio.sleep(0)
        values.append(1)
        thread = threading.Thread(target=notifier.notify)
        thread.start()
        thread.join()
        return await asyncio.wait_for(task, 5)

    assert asyncio.run(main()) == [1]


def test_a_task_that_is_cancelled_while_it_is_notified_causes_no_error():
    notifier, errors = Notifier(), []

    async def main():
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        task = asyncio.create_task(notifier.wait_async(list))
        await asyncio.sleep(0)
        notifier.notify()
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    asyncio.run(main())
    assert errors == []
