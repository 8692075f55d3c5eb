"""Overlaps independent requests, and lets a caller stop waiting for work that hangs."""

from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from threading import Thread
from typing import TypeVar

Item = TypeVar("Item")
Result = TypeVar("Result")


def map_concurrently(function: Callable[[Item], Result], items: Iterable[Item]) -> list[Result]:
    """Call the function for each item, up to eight at a time, and return the results in order.

    Raises the error of the first failed item.
    """
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(function, items))


def start(function: Callable[[], Result]) -> Future[Result]:
    """Call the function in a thread. Unlike an executor's, it does not delay the process's exit."""
    future: Future[Result] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(function())
        except BaseException as error:
            future.set_exception(error)

    Thread(target=run, daemon=True).start()
    return future
