"""NetMax's alternative solvers, `solver: grid` and its extensions. The notation is that of `_netmax_policy.py`.

`solver: grid` counts only the time to consensus. Between groups of workers, it selects uniformly however slow the links
are. It searches a grid of rho and the mean global step time t, solving a linear programme for P at each point:

    min sum_i p_ii   s.t.      sum_m T_im p_im = M t     equal iteration rates
                               p_im >= 2 lr rho d_im     mixing weights of at most 1/2
                               sum_m p_im = 1
    cost      t * ln(eps) / ln(lambda_2),  lambda_2 the second eigenvalue of Y_P = E[D^T D],
              D = I + lr * rho / p_im * e_i (e_m - e_i)^T  for the pair (i, m) of a global step

Ties are broken by choosing the P with maximum entropy, which is unique.

The extension `steps: s` assumes that consensus is needed once every s steps per worker (M s global steps), because
gradients keep separating the models. The cost becomes:

    t * (M s + ln(eps) / ln(lambda_2))

With `unequal_rates`, the solver keeps the links below the time limit that minimises the time to consensus, and selects
uniformly among them. With g the spectral gap of that graph's normalised Laplacian:

    cost = mean iteration time / g        weight = min(1/2, MIXING_RATE / g)

This is the least weight that removes the fraction MIXING_RATE of the disagreement per pull.
A worker also keeps computing during a pull, for n <= MAX_AHEAD steps. Mixing in the older x_m would undo part of them,
so it mixes in x_m + n v_i, where v_i is a moving average of the change of x_i per step.

These solvers first plan after a whole period, use the iteration times as measured, and probe every idle link. Without
`unequal_rates`, they find no policy if a worker's step outlasts another's slowest pull.
"""

from dataclasses import fields
from typing import Protocol, Self

import numpy as np
import numpy.typing as npt

from testbed.api import GraphOptions, Message, Node, Vector

from ._netmax_planner import Measure, Planner
from ._netmax_policy import (
    MAX_WEIGHT,
    Matrix,
    Policy,
    compute_max_lr_rho,
    find_policy,
    find_time_range,
    is_connected,
    list_subgraphs,
)

SLACK = 0.1  # relative tolerance of a worker's mean iteration time around M t
MIXING_RATE = 0.3  # fraction of the disagreement that a pull removes, with `unequal_rates`
VELOCITY_DECAY = 0.8  # of the moving average v_i, with `unequal_rates`
MAX_AHEAD = 4  # steps during one pull, with `unequal_rates`
BLOCK_ENTRIES = 2**16  # of the matrices that are solved at once, which should fit in the CPU's cache
GRID_OPTIONS = ("grid", "accuracy", "steps", "prune", "unequal_rates")  # setting any of them selects `solver: grid`


class SolverOptions(Protocol):
    """The hyperparameters of NetMax that the solver reads."""

    @property
    def solver(self) -> str: ...
    @property
    def consensus_fraction(self) -> float: ...
    @property
    def grid(self) -> int: ...
    @property
    def accuracy(self) -> float: ...
    @property
    def steps(self) -> float: ...
    @property
    def prune(self) -> bool: ...
    @property
    def unequal_rates(self) -> bool: ...


class Worker(Protocol):
    """The members of NetMax that the worker loop of `unequal_rates` uses."""

    peer: int
    start_time: float

    def update_policy(self, node: Node, probs: list[float], lr_rho: float) -> tuple[list[float], float]: ...
    def choose_peer(self, node: Node, probs: list[float]) -> int: ...
    def learn(self, node: Node, peer: int, seconds: float) -> None: ...
    async def pull_timed(self, node: Node, peer: int) -> Message | None: ...


class GridSelection(GraphOptions):
    """Base of NetMax's hyperparameters, which selects `solver: grid` if one of its options is set."""

    def __new__(cls, *_: object, **settings: object) -> Self:
        """Record which options are given, since even `steps: 0`, the default, selects the grid solver."""
        hyper = super().__new__(cls)
        is_copy = all(item.name in settings for item in fields(cls) if item.init)  # as by `dataclasses.replace`
        if not is_copy:
            vars(hyper)["_given"] = tuple(settings)
        return hyper

    def __post_init__(self) -> None:
        given = vars(self).pop("_given", ())
        owner = next(cls for cls in type(self).__mro__ if GridSelection in cls.__bases__)  # it declares the defaults
        for name in GRID_OPTIONS:
            is_set = name in given or getattr(self, name) != getattr(owner, name)
            if is_set:
                object.__setattr__(self, "solver", "grid")
        super().__post_init__()


class GridPlanner(Planner):
    """Plans once per period, from the iteration times as measured."""

    def __init__(self, period: float, options: SolverOptions) -> None:
        super().__init__(period)
        self._options = options

    def prefer_unmeasured(self, node: Node, probs: list[float], times: list[float]) -> list[float]:
        return probs

    def estimate_times(self, node: Node, times: list[float], current_peer: int, elapsed: float) -> list[float]:
        times = list(times)
        times[current_peer] = max(times[current_peer], times[node.rank], elapsed)
        return times

    def probe(self, node: Node, idle_peers: list[int], measure: Measure) -> None:
        for peer in idle_peers:
            node.spawn(measure(node, peer))

    def compute_interval(self, elapsed: float) -> float:
        return self.period

    def is_too_early(self, times: Matrix, adj: Matrix, elapsed: float) -> bool:
        return False

    def plan(self, times: Matrix, adj: Matrix) -> Policy | None:
        if not np.diag(times).all():  # the solver needs every compute time
            return None
        return find_best_policy(fill_unmeasured(times), self._options, adj)

    def explain_failure(self, times: Matrix, adj: Matrix) -> tuple[str, str]:
        return explain_infeasibility(fill_unmeasured(times), adj)

    def encode(self, probs: list[float], lr_rho: float) -> dict[str, object]:
        return {"chances": probs, "lr_rho": lr_rho}


async def train_at_own_rate(worker: Worker, node: Node, model: Vector, probs: list[float]) -> None:
    """Run the worker loop of `unequal_rates`. The policy's `lr_rho` is the mixing weight itself."""
    optimiser = node.optimiser()
    velocity = np.zeros_like(model)  # v_i
    weight = MIXING_RATE
    step = 0
    while True:
        probs, weight = worker.update_policy(node, probs, weight)
        worker.peer = worker.choose_peer(node, probs)  # m ~ p_i
        worker.start_time = node.now()
        pull = node.spawn(worker.pull_timed(node, worker.peer))

        origin = model.copy()
        num_steps = 0  # n
        while num_steps < MAX_AHEAD:
            step += 1
            num_steps += 1
            step_start = node.now()
            gradient = await node.gradient(model)
            optimiser.step(model, gradient.vector, node.get_weight(node.name) * node.lr)
            worker.learn(node, node.rank, node.now() - step_start)
            node.publish(model, step)
            if pull.done:
                break

        pulled = await pull
        if pulled is not None:
            extrapolated = pulled.vector + num_steps * velocity  # x_m + n v_i
            model += np.float32(weight) * (extrapolated - model)
            node.log("weight", weight, pulled.sender)
            node.publish(model, step)
        change_per_step = (model - origin) / num_steps
        velocity += np.float32(1 - VELOCITY_DECAY) * (change_per_step - velocity)
        node.snapshot(model, step)


def fill_unmeasured(times: Matrix) -> Matrix:
    """Replace unmeasured iteration times with the worker's compute time."""
    return np.where(times > 0, times, np.diag(times)[:, None])


def find_best_policy(times: Matrix, hyper: SolverOptions, adj: Matrix | None = None) -> Policy | None:
    """Return the lowest-cost policy for iteration times T (compute times on the diagonal), or None if infeasible.

    The adjacency matrix d is complete by default.
    """
    if adj is None:
        adj = 1.0 - np.eye(len(times))
    if hyper.solver != "grid":
        return find_policy(times, adj, hyper.consensus_fraction)
    compute = np.diag(times)[:, None]
    times = np.maximum(times, compute)  # values below the compute time are noise

    candidates: list[Policy | None] = []
    if hyper.unequal_rates:
        delays = np.where(times > (1 + SLACK) * compute, times, 0.0)  # pulls that computation hides are free
        for graph in list_subgraphs(delays, adj):
            candidates.append(select_uniformly(times, graph))
    elif hyper.prune:
        for graph in list_subgraphs(times, adj):
            candidates.append(search_policy(times, graph, hyper))
    elif is_connected(adj):
        candidates.append(search_policy(times, adj, hyper))
    feasible = [policy for policy in candidates if policy is not None]
    return min(feasible, key=lambda policy: policy.cost, default=None)


def select_uniformly(times: Matrix, adj: Matrix) -> Policy:
    """Return the policy of `unequal_rates` on a fixed graph. Its `lr_rho` is the mixing weight itself."""
    degree = adj.sum(axis=1)
    probs = adj / degree[:, None]
    normalised_adj = adj / np.sqrt(np.outer(degree, degree))
    gap = 1 - float(np.linalg.eigvalsh(normalised_adj)[-2])  # g
    weight = min(MAX_WEIGHT, MIXING_RATE / gap)
    mean_time = float((probs * times).sum(axis=1).mean())
    return Policy(probs, weight, adj, cost=mean_time / gap)


def explain_infeasibility(times: Matrix, adj: Matrix) -> tuple[str, str]:
    """Return the reason why there is no policy, and a remedy."""
    compute = np.diag(times)
    if not compute.all():
        return "a worker had not finished a step", "increase period"
    if not is_connected(adj):
        return "failures disconnected the graph", "use a graph with more edges"
    action = "for heterogeneous workers, set unequal_rates: true"
    slowest_iteration = np.maximum((times * adj).max(axis=1), compute)  # of each worker
    if compute.max() >= (1 + SLACK) * slowest_iteration.min():
        return "one worker's step outlasts another's slowest pull, so their iteration rates cannot be equal", action
    return "no point of the grid gives all workers equal iteration rates", f"increase grid or, {action}"


def search_policy(times: Matrix, adj: Matrix, hyper: SolverOptions) -> Policy | None:
    """Search the feasible ranges of rho and t for the lowest-cost policy on a fixed graph."""
    size = len(times)  # M
    compute = np.diag(times)

    # No worker's mean iteration time can exceed the time of its slowest link.
    t_max = (1 + SLACK) * (times * adj).max(axis=1).min()
    # With every p_im at its lower bound, the mean iteration time is compute + lr_rho * overhead.
    overhead = 2 * ((times - compute[:, None]) * adj).sum(axis=1)
    limits = np.divide(t_max - compute, overhead, out=np.full(size, np.inf), where=overhead > 0)
    max_lr_rho = min(limits.min(), compute_max_lr_rho(adj))
    if max_lr_rho <= 0:
        return None

    # Point k of the grid has lr_rho[k] and the mean iteration time means[k] = M t.
    grid = np.arange(1, hyper.grid + 1) / hyper.grid
    lr_rho = max_lr_rho * np.repeat(grid, hyper.grid)
    min_time = (compute + np.outer(lr_rho, overhead)).max(axis=1)
    means = min_time + np.tile(grid, hyper.grid) * (t_max - min_time)

    block_size = max(1, BLOCK_ENTRIES // size**2)
    blocks = (slice(first, first + block_size) for first in range(0, len(means), block_size))
    policies = (_search_points(times, adj, hyper, lr_rho[block], means[block]) for block in blocks)
    return min(filter(None, policies), key=lambda policy: policy.cost, default=None)


def _search_points(times: Matrix, adj: Matrix, hyper: SolverOptions, lr_rho: Matrix, means: Matrix) -> Policy | None:
    """Return the lowest-cost policy among some points of the grid, which are solved at once."""
    size = len(times)  # M
    probs, feasible = solve_lp(times, adj, lr_rho, means)
    mixing = compute_mixing_matrix(probs, lr_rho, adj)  # Y_P
    lambda_2 = np.linalg.eigvalsh(mixing)[:, -2]
    feasible &= (lambda_2 > 0) & (lambda_2 < 1)
    costs = np.full(len(means), np.inf)
    consensus_steps = np.log(hyper.accuracy) / np.log(lambda_2[feasible])
    costs[feasible] = means[feasible] / size * (size * hyper.steps + consensus_steps)
    best = int(costs.argmin())
    if not feasible[best]:
        return None
    return Policy(probs[best], float(lr_rho[best]), adj, float(costs[best]))


def solve_lp(times: Matrix, adj: Matrix, lr_rho: Matrix, means: Matrix) -> tuple[Matrix, npt.NDArray[np.bool_]]:
    """Solve the linear programme for each pair of lr * rho and mean iteration time.

    Rows are independent. p_ii is positive only if assigning all free probability to the fastest link exceeds the mean
    time.

    Returns:
        The matrix P for each pair, and a feasibility mask.
    """
    compute = np.diag(times)
    degree = adj.sum(axis=1)
    total_time = (times * adj).sum(axis=1)
    t_min, t_max = find_time_range(times, adj)

    # Every link gets its lower bound, 2 lr rho. The remaining probability is free.
    free = np.maximum(1 - 2 * np.outer(lr_rho, degree), 1e-9)
    base_time = 2 * np.outer(lr_rho, total_time)

    # Bounds on the mean iteration time of the free probability
    low = ((1 - 2 * SLACK) * means[:, None] - base_time) / free
    high = (means[:, None] - base_time) / free

    # The fraction `idle` of it goes to p_ii. The rest is spread over the links as evenly as the bounds allow.
    idle = np.maximum(t_min - high, 0.0) / np.maximum(t_min - compute, 1e-9)
    target = np.clip(total_time / degree, low, np.maximum(high, t_min))
    pull_probs = maximise_entropy(times, adj, target)
    probs = 2 * lr_rho[:, None, None] * adj + (free * (1 - idle))[..., None] * pull_probs
    probs += (free * idle)[..., None] * np.eye(len(times))

    is_fast_enough = idle <= 1 + 1e-9
    is_slow_enough = low <= t_max * (1 + 1e-9)
    return probs, (is_fast_enough & is_slow_enough).all(axis=1)


def maximise_entropy(times: Matrix, adj: Matrix, target: Matrix) -> Matrix:
    """Return the maximum-entropy distribution over each worker's links with mean iteration time `target`.

    The solution is proportional to exp(-tilt * T_im).
    """
    t_min, t_max = find_time_range(times, adj)
    span = np.where(t_max > t_min, t_max - t_min, 1.0)[:, None]
    # Times are measured from the most probable link, so that the exponential cannot overflow.
    from_min = adj * (times - t_min[:, None]) / span
    from_max = adj * (t_max[:, None] - times) / span

    low = np.full(target.shape, -np.pi / 2)
    high = np.full(target.shape, np.pi / 2)
    for _ in range(50):  # bisect on arctan(tilt), which has a bounded range
        angle = (low + high) / 2
        tilt = np.tan(angle)[..., None]
        pull_probs = adj * np.exp(-np.abs(tilt) * np.where(tilt > 0, from_min, from_max))
        pull_probs /= pull_probs.sum(axis=-1, keepdims=True)
        too_slow = (pull_probs * times).sum(axis=-1) > target
        low = np.where(too_slow, angle, low)
        high = np.where(too_slow, high, angle)
    return np.asarray(pull_probs)


def compute_mixing_matrix(probs: Matrix, step: Matrix | float, adj: Matrix) -> Matrix:
    """Compute Y_P for a policy or a batch of policies, assuming equal iteration rates; `step` is lr * rho."""
    size = probs.shape[-1]
    step = np.asarray(step)[..., None, None]
    inverse = np.divide(adj, probs, out=np.zeros_like(probs), where=(adj > 0) & (probs > 0))  # d_im / p_im
    off_diagonal = (2 * step * adj - step**2 * (inverse + inverse.swapaxes(-1, -2))) / size
    diagonal = 1 - off_diagonal.sum(axis=-1)  # rows sum to 1
    return np.asarray(off_diagonal + np.eye(size) * diagonal[..., None])
