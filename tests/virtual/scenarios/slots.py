"""The runner of scenarios whose cases each have a time slot."""

from collections.abc import Sequence

from testbed.api import Node


def is_at(node: Node, due: float) -> bool:
    """Return whether the current time is `due`, allowing 1 ms of timer slack."""
    return due - 1e-9 <= node.now() < due + 1e-3


def find_line(error: BaseException) -> int:
    """Return the innermost traceback line within the scenario."""
    line, trace = 0, error.__traceback__
    while trace is not None:
        if "/scenarios/" in trace.tb_frame.f_code.co_filename:
            line = trace.tb_lineno
        trace = trace.tb_next
    return line


async def run_cases(algorithm: object, node: Node, cases: Sequence[str], seconds: float) -> None:
    """Call each of the methods `cases` in a slot of `seconds`, and record its name or its error."""
    await node.broadcast(node.peers, "hello")  # establish connections
    await node.gather("hello", node.peers)
    for index, name in enumerate(cases):
        await node.sleep(index * seconds + 1 - node.now())
        task = node.spawn(getattr(algorithm, name)(node))
        await node.sleep((index + 0.95) * seconds - node.now())
        if not task.done:
            task.cancel()
            node.log(f"{name} timed out", 0)
            continue
        try:
            await task
        except Exception as error:
            node.log(f"{name}: {error!r} at line {find_line(error)}", 0)
        else:
            node.log(name, 1)
