"""Context managers that also decorate functions, fixtures and test classes."""

import inspect
from collections.abc import AsyncGenerator, Callable, Generator, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial, wraps
from typing import Any, cast
from unittest.mock import patch
from weakref import WeakKeyDictionary

Function = Callable[..., Any]
CreateManager = Callable[[], AbstractContextManager[None]]

_class_blocks: WeakKeyDictionary[Function, tuple[CreateManager, ...]] = WeakKeyDictionary()
"""The blocks that decorated classes have put around each test, outermost first."""


class Block:
    """A context manager that is also a decorator.

    The decorator of `contextlib` does not do: it would exit before the body of a coroutine or a generator starts.
    """

    def __init__(self, create: CreateManager) -> None:
        self._create = create
        self._manager = create()

    def __enter__(self) -> None:
        self._manager.__enter__()

    def __exit__(self, *error: Any) -> None:
        self._manager.__exit__(*error)

    def __call__[F: Function](self, target: F) -> F:
        """Decorate a function, or each test method of a class."""
        if not isinstance(target, type):
            return cast("F", _wrap(target, self._create))
        for name in dir(target):
            if name.startswith(patch.TEST_PREFIX):
                self._decorate_test(target, name)
        return cast("F", target)

    def _decorate_test(self, class_: type, name: str) -> None:
        """Replace a test method in *class_* only, even if it is inherited."""
        member = inspect.getattr_static(class_, name)
        if isinstance(member, staticmethod | classmethod):
            setattr(class_, name, type(member)(self._wrap_test(member.__func__)))
        elif inspect.isfunction(member):
            setattr(class_, name, self._wrap_test(member))

    def _wrap_test(self, test: Function) -> Function:
        """Wrap a test method in this block, so that the most specific block is innermost, and wins.

        From the outside in, the order is: the blocks of base classes, this block, and the decorators of the test
        itself.
        """
        inherited = _class_blocks.get(test, ())
        for _ in inherited:
            test = cast("Any", test).__wrapped__
        blocks = (*inherited, self._create)
        for create in reversed(blocks):
            test = _wrap(test, create)
        _class_blocks[test] = blocks
        return test


def as_block[**P](generator: Callable[P, Iterator[None]]) -> Callable[P, Block]:
    """Like `contextmanager`, but the decorated function returns a `Block`."""

    @wraps(generator)
    def create_block(*arguments: P.args, **options: P.kwargs) -> Block:
        return Block(partial(contextmanager(generator), *arguments, **options))

    return create_block


def _wrap(function: Function, create: CreateManager) -> Function:
    """Return a function of the same kind, which runs *function* to its end inside a new context manager."""

    def run(*arguments: Any, **options: Any) -> Any:
        with create():
            return function(*arguments, **options)

    async def run_async(*arguments: Any, **options: Any) -> Any:
        with create():
            return await function(*arguments, **options)

    def generate(*arguments: Any, **options: Any) -> Generator[Any, Any, Any]:
        with create():
            return (yield from function(*arguments, **options))

    if inspect.isasyncgenfunction(function):
        return _wrap_async_generator(function, create)
    if inspect.isgeneratorfunction(function):
        return wraps(function)(generate)
    if inspect.iscoroutinefunction(function):
        return wraps(function)(run_async)
    return wraps(function)(run)


def _wrap_async_generator(function: Function, create: CreateManager) -> Function:
    """Like `_wrap`. An async generator has no `yield from`, so this forwards its values and errors."""

    @wraps(function)
    async def generate(*arguments: Any, **options: Any) -> AsyncGenerator[Any, Any]:
        with create():
            generator = function(*arguments, **options)
            step = generator.asend(None)
            while True:
                try:
                    item = await step
                except StopAsyncIteration:
                    return
                try:
                    step = generator.asend((yield item))
                except BaseException as error:
                    step = generator.athrow(error)

    return generate
