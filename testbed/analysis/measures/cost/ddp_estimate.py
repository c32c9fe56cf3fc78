"""The step time that a planned job would have as a DDP script, from the NCCL model of timing-only programs.

Each device is a rank with the whole model. The ring passes through all ranks, so it can send more than the built-in
one. Two hosts with several devices use a tree instead. Buckets hold whole tensors of a transformer, and overlap with
the last two thirds of the step. The headline gives the estimate first if it is shorter than the algorithm's step.
"""

import math
from collections import Counter
from dataclasses import replace
from itertools import pairwise

from testbed.network.model import Tcp
from testbed.network.nccl import CHANNELS, DEFAULT_BUCKET, DEFAULT_BUFFER, Plan, Planner
from testbed.network.nccl_limits import RingLimits
from testbed.network.scaling import scale_network, scale_tcp
from testbed.record.host_usage import DdpEstimate, StepTiming
from testbed.spec.model_size import BYTES_PER_VALUE, list_assumed_shapes
from testbed.spec.run import DEFAULT_INTERCONNECT, RunSpec

BACKWARD_FRACTION = 2 / 3
"""Fraction of a step during which gradients become ready."""
DOUBLINGS = 8
"""Number of sizes that are tried for the buckets and for NCCL's buffer, each twice the one before."""
TOLERANCE = 1.1
"""Factor by which the recommended settings may be slower than the best, since larger ones need more memory."""


class _DdpJob:
    """A model of `run` under DDP, with one rank per device."""

    def __init__(self, run: RunSpec, tcp: Tcp) -> None:
        workload = run.workload
        compute = run.compute
        network = scale_network(run.network, 1 / workload.scale)
        self._limits = RingLimits(network, scale_tcp(tcp, 1 / workload.scale), network.workers)
        hosts = [worker for worker in network.workers for _ in range(compute.devices or 1)]
        buffers = [DEFAULT_BUFFER << power for power in range(DOUBLINGS)]
        self._planners = {buffer: Planner(hosts, 0, CHANNELS * tcp.streams, buffer) for buffer in buffers}
        self._sites = run.sites
        self._compute = compute.step * max(compute.slowdown, default=1.0)
        of_profile = compute.device.interconnect if compute.device else None
        self._interconnect = compute.interconnect or of_profile or DEFAULT_INTERCONNECT
        shapes = list_assumed_shapes(workload.parameters or 0)
        self._tensors = [math.prod(shape) * BYTES_PER_VALUE[workload.precision] for shape in reversed(shapes)]

    def _list_buckets(self, cap: int) -> list[int]:
        """Return the bytes of each bucket. DDP splits no tensor, and closes a bucket once it has reached `cap`."""
        buckets = [0]
        for size in self._tensors:
            if buckets[-1] >= cap:
                buckets.append(0)
            buckets[-1] += size
        return buckets

    def _time_plan(self, plan: Plan) -> float:
        limits = self._limits.time_transfer(plan.transfers[0])
        return max(8 * plan.local_bytes / self._interconnect, *limits.values())

    def time_step(self, cap: int, buffer: int) -> float:
        """Return the seconds of a step. Each bucket waits for its gradients, and for the bucket before it."""
        buckets = self._list_buckets(cap)
        plans = {size: self._planners[buffer].plan_all_reduce(size) for size in set(buckets)}
        seconds = {size: self._time_plan(plan) for size, plan in plans.items()}
        byte_time = BACKWARD_FRACTION * self._compute / sum(buckets)
        ready = (1 - BACKWARD_FRACTION) * self._compute
        end = 0.0
        for size in buckets:
            ready += size * byte_time
            idle = max(0.0, ready - end)
            restart = self._limits.time_restart(idle, plans[size].transfers[0].size / seconds[size])
            end += idle + restart + seconds[size]
        return end

    def count_between_bytes(self) -> float:
        """Return the bytes that cross between sites in a step."""
        (transfer,) = self._planners[DEFAULT_BUFFER].plan_all_reduce(sum(self._tensors)).transfers
        crossings = sum(first != second for first, second in pairwise([*self._sites, self._sites[0]]))
        return float(crossings * transfer.size)

    def may_overflow(self) -> bool:
        """Return whether the usual bucket overflows a queue, with the default settings."""
        size, _ = Counter(self._list_buckets(DEFAULT_BUCKET)).most_common(1)[0]
        return self._limits.may_overflow(self._planners[DEFAULT_BUFFER].plan_all_reduce(size).transfers[0])

    def tune(self) -> tuple[float, int, int]:
        """Return the step time, the bucket size and the buffer of the smallest settings that are close to the best."""
        caps = [DEFAULT_BUCKET << power for power in range(DOUBLINGS)]
        trials = [(self.time_step(cap, buffer), cap, buffer) for buffer in self._planners for cap in caps]
        best, _, _ = min(trials)
        return next(trial for trial in trials if trial[0] <= TOLERANCE * best)


def resembles_ddp(run: RunSpec, step: StepTiming) -> bool:
    """Return whether a run reduces the whole model around a ring in every step, under constant conditions."""
    if run.failures or run.events or run.traffic or run.compute.stragglers or run.compute.changes:
        return False
    ring_bytes = 2 * (len(run.network.workers) - 1) * (run.workload.payload or 0)
    if not ring_bytes or not run.algorithm.traits.uses_rings or not run.sim.slow_start:
        return False
    return math.isclose(step.within_bytes + step.between_bytes, ring_bytes, rel_tol=0.1)


def estimate_ddp(run: RunSpec) -> DdpEstimate:
    """Estimate the step of DDP for a run without a dataset and with at least two workers."""
    job = _DdpJob(run, run.tcp)
    seconds = job.time_step(DEFAULT_BUCKET, DEFAULT_BUFFER)
    estimate = DdpEstimate(
        seconds, job.count_between_bytes(), *job.tune(), may_overflow=job.may_overflow(), streams=run.tcp.streams
    )
    if run.tcp.buffer is None:
        return estimate
    tuned_seconds, bucket, buffer = _DdpJob(run, replace(run.tcp, buffer=None, send_buffer=None)).tune()
    if TOLERANCE * tuned_seconds > estimate.tuned_seconds:
        return estimate
    return replace(estimate, tuned_seconds=tuned_seconds, bucket=bucket, buffer=buffer, needs_socket_buffers=True)
