"""The engine of rank 0, which takes each run through its stages on all hosts and evaluates its models."""

import logging
import math
import os
import secrets
import select
import shutil
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

from testbed.compute.device import list_gpus
from testbed.compute.service import ComputeService
from testbed.compute.shared_memory import SlotLayout
from testbed.engines.emulated.participants import STAGE_TIMEOUT, RunError
from testbed.engines.hosts.coordinator import Coordinator, Member
from testbed.engines.hosts.link import Message
from testbed.engines.hosts.models import ModelCollector, set_interval
from testbed.engines.hosts.node import TRAINED
from testbed.engines.hosts.results import Observations, write_observations, write_tables
from testbed.engines.hosts.upload_plan import UploadPlan, plan_uploads, warn_about_results_space
from testbed.engines.hosts.uploads import FILES, MODELS, RECORDS, UploadWriter, format_size
from testbed.engines.inputs import describe_inputs
from testbed.engines.scheduler import ProgressCallback, RunHandle, WorkItem, schedule_runs, wait_for_runs
from testbed.listing import format_count, join_truncated
from testbed.node.algorithm_loader import find_algorithm
from testbed.node.placement import NodePlacement, place_nodes
from testbed.record.evaluations import Evaluations
from testbed.record.progress import Progress, State
from testbed.record.provenance.environment import collect_environment
from testbed.record.provenance.loaded_versions import hash_modules
from testbed.record.run_dir import RunDir
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import serialise
from testbed.spec.user_files import build_manifest
from testbed.system.suspension import format_timeout
from testbed.usercode.hidden_globals import mask_environment
from testbed.usercode.loaded_code import write_versions
from testbed.workload.backends.base import list_slow_imports
from testbed.workload.layout import get_layout

log = logging.getLogger(__name__)

START_DELAY = 1.0
"""Seconds between announcing the start and starting, in addition to two round trips."""
LOAD_TIMEOUT = 60.0
"""Seconds to wait for the evaluator to load before starting anyway."""
STALL_FACTOR = 3
"""After the loss of a host, a run is stopped if no worker computes for this multiple of its longest normal pause."""
NOTICE_INTERVAL = 15.0
"""Seconds between lines about an upload, if there is no terminal to show its progress."""
_RUN_IDS = count()


class HostsEngine:
    """Engine that executes runs on the hosts of a session, one at a time."""

    def __init__(self, coordinator: Coordinator, on_progress: ProgressCallback, timeout: float) -> None:
        self._coordinator = coordinator
        self._on_progress = on_progress
        self._timeout = timeout

    def run(self, work: Sequence[WorkItem]) -> int:
        """Execute the runs and return the number of failures."""
        runs = [run for run, _ in work]
        warn_about_results_space(plan_uploads(runs, self._coordinator.default_grids), work[0][1].path)
        torch = runs[0].torch
        gpus = list_gpus(torch.device)
        versions = hash_modules(file.path for run in runs for file in build_manifest(run).sources)
        with ComputeService(1, list_slow_imports(runs), arithmetic=torch.arithmetic, gpus=gpus) as service:
            select.select(service.sockets, [], [], LOAD_TIMEOUT)  # its imports must not compete with the first run

            def create(run: RunSpec, run_dir: RunDir, _: Sequence[HostsRun]) -> HostsRun:
                handle = HostsRun(run, run_dir, self._coordinator, service)
                handle.agreed_versions = versions
                return handle

            return schedule_runs(work, create, self._on_progress, 1, self._timeout, partial(_wait, service))


def _wait(service: ComputeService, running: Sequence[HostsRun]) -> Sequence[object]:
    """Wait for the evaluator or the next poll, and pass the evaluator's message to its run."""
    (sock,) = service.sockets
    readable = wait_for_runs(running, [sock.fileno()]) if running else ()
    if readable:
        message = service.receive(sock)
        if message.pop("guest", None) == running[0].id:
            running[0].evaluator_messages.append(message)
    return readable


class HostsRun(RunHandle):
    """One run. `_execute` lists its stages, and yields whenever it waits for the hosts or the evaluator."""

    def __init__(self, run: RunSpec, run_dir: RunDir, coordinator: Coordinator, service: ComputeService) -> None:
        super().__init__(run, run_dir)
        self.id = str(next(_RUN_IDS))
        self.evaluator_messages: list[dict[str, Any]] = []
        self._coordinator = coordinator
        self._service = service
        self._stages = self._execute()
        self._state: State = "starting"
        self._error = ""
        """The first error of a node or of the evaluator."""
        self._reached: dict[str, set[str]] = defaultdict(set)
        """The nodes or hosts that have reported each state."""
        self._evaluations = Evaluations(run)
        self._is_evaluated = False
        self._evaluator_fd = -1
        self._models_dir = run_dir.records_dir / MODELS
        self._plan = UploadPlan.from_run(run, coordinator.default_grids)
        self._models = ModelCollector(set_interval(run, self._plan.interval), self._models_dir / "spool")
        self._writer = UploadWriter(self.id, self._get_directory)
        self._upload_size = 0
        """Bytes of the models of all hosts that have finished training."""
        self._last_evaluation = 0.0
        """Monotonic time of the evaluator's last message, or of the end of training."""
        self._observed = Observations(coordinator.members, {})
        self._start = math.inf
        self._is_stopping = False
        self._samples: dict[str, int] = {}
        self._is_computing: dict[str, bool] = {}
        self.agreed_versions: dict[str, str] = {}
        """Digests of the user's modules before the first run. A later edit may not have reached the other hosts."""
        self._last_step = 0.0
        """Time at which a worker last reported new samples."""
        self._longest_pause = run.failure_timeout
        if isinstance(round_timeout := run.algorithm.hyper.get("timeout"), float | int):
            self._longest_pause = max(run.failure_timeout, round_timeout)

    def _now(self) -> float:
        return time.monotonic() - self._start

    # Interface of the scheduler

    def start(self) -> None:
        self._coordinator.writer = self._writer
        self.poll(False)

    def poll(self, readable: bool) -> None:
        for member, message in self._coordinator.receive():
            if message["kind"] == "lost":
                self._handle_loss(member)
            elif message.get("run") == self.id and not self._writer.error:
                self._handle_message(member.host, message)
        if self._writer.error:
            self.fail(self._writer.error)
        while self.evaluator_messages:
            self._handle_evaluation(self.evaluator_messages.pop(0))
        if not self.finished:
            try:
                next(self._stages, None)
            except RunError as error:
                self.fail(str(error))
        if not self.finished:
            self._show_progress(self._describe_upload())

    def time_out(self, timeout: float) -> None:
        """Stop the run, unless it has trained and its models are still arriving or being evaluated."""
        reason = format_timeout(timeout)
        if self._state == "evaluating":
            if time.monotonic() < max(self._writer.last_write, self._last_evaluation) + timeout:
                return
            reason = f"timed out, as no model arrived or was evaluated for {timeout:g} s; increase --timeout"
        self._writer.close()
        write_tables(self.run, self.run_dir, self._evaluations, self._observed)
        self.fail(reason)

    def fail(self, reason: str) -> None:
        if self.finished:
            return
        self._coordinator.broadcast("abort")
        self._writer.close()
        self.run_dir.fail(reason)
        self._state = "failed"
        self.finished = True
        self._show_progress(mask_environment(reason).splitlines()[0])

    def close(self) -> None:
        self._writer.close()
        self._close_evaluator()
        shutil.rmtree(self._models_dir, ignore_errors=True)

    # Stages

    def _execute(self) -> Iterator[None]:
        run = self.run
        self.run_dir.begin(run, {**collect_environment(None, run.algorithm), **describe_inputs(run)})
        write_versions(self.run_dir.path, self.agreed_versions.items())
        if lost := [member.host for member in self._coordinator.lost]:
            raise RunError(f"not started, as {join_truncated(lost)} was lost; start all hosts again to resume")
        credentials = self._coordinator.credentials
        duration = 0.0 if run.can_stop_early else run.horizon.time
        if credentials and (problem := credentials.describe_expiry(duration)):
            raise RunError(problem)
        placements = place_nodes(run, find_algorithm(run.algorithm))
        self._observed.hosts = {node.name: node.host for node in placements}
        self._open_evaluator()
        self._send_run(placements)
        try:
            yield from self._train()
        except RunError:
            self._coordinator.broadcast("abort")
            yield from self._wait_for_hosts("done", STAGE_TIMEOUT)  # their output may explain the error
            raise

        yield from self._collect_uploads()
        self._close_evaluator()
        while not self._is_evaluated:
            self._raise_error()
            yield
        self._raise_error()
        self._write_results()

    def _train(self) -> Iterator[None]:
        yield from self._wait_for_nodes("listening", lambda: False)  # loading data is limited by --timeout alone
        yield from self._wait_for_hosts("synchronised")
        self._state = "probing"
        self._coordinator.broadcast("connect")
        deadline = time.monotonic() + STAGE_TIMEOUT
        yield from self._wait_for_nodes("ready", lambda: time.monotonic() > deadline)
        if lost := self._coordinator.lost:
            raise RunError(f"{lost[0].host} was lost before training: {lost[0].loss}")
        if pending := self._list_pending("ready"):
            raise RunError(f"{join_truncated(pending)} could not connect to their peers in {STAGE_TIMEOUT:g} s")

        rtt = max(self._coordinator.members[0].rtts.values(), default=0.0)
        self._start = time.monotonic() + START_DELAY + 2 * rtt
        self._coordinator.broadcast("start", time=self._start)
        self._state = "training"
        for _ in self._wait_for_nodes("ended", lambda: self._now() > self._models.end + STAGE_TIMEOUT):
            self._check_stop()
            yield
        if pending := self._list_pending("ended"):
            self._observed.degraded.append(f"{join_truncated(pending)} did not stop, so its last records are missing")

    def _collect_uploads(self) -> Iterator[None]:
        self._state = "evaluating"
        self._last_evaluation = time.monotonic()
        self._coordinator.broadcast("finish", end=self._models.end)
        next_notice = time.monotonic() + NOTICE_INTERVAL
        for _ in self._wait_for_hosts("done"):
            if time.monotonic() > next_notice and not sys.stdout.isatty() and (text := self._describe_upload()):
                log.info("%s seed %d: %s", self.run.title, self.run.seed, text)
                next_notice = time.monotonic() + NOTICE_INTERVAL
            yield

    def _describe_upload(self) -> str:
        if self._writer.model_bytes >= self._upload_size:
            return ""
        return f"uploaded {format_size(self._writer.model_bytes)} of {format_size(self._upload_size)}"

    def _list_pending(self, state: str) -> list[str]:
        """Return the nodes that have yet to report a state, except those of lost hosts."""
        lost = {member.host for member in self._coordinator.lost}
        hosts = self._observed.hosts
        return [node for node, host in hosts.items() if node not in self._reached[state] and host not in lost]

    def _wait_for_nodes(self, state: str, has_expired: Callable[[], bool]) -> Iterator[None]:
        while self._list_pending(state) and not has_expired() and not self._error:
            yield
        self._raise_error()

    def _wait_for_hosts(self, state: str, timeout: float = math.inf) -> Iterator[None]:
        deadline = time.monotonic() + timeout
        while any(not member.loss and member.host not in self._reached[state] for member in self._coordinator.members):
            if time.monotonic() > deadline:
                return
            yield

    def _raise_error(self) -> None:
        if self._error:
            raise RunError(self._error)

    def _send_run(self, placements: Sequence[NodePlacement]) -> None:
        run = self.run
        members = self._coordinator.members
        addresses = {}
        for member in members:
            names = [node.name for node in placements if node.host == member.host]
            for index, name in enumerate(names):
                addresses[name] = (member.address, member.profile.ports[index])
        order = {
            "id": self.id,
            "nonce": secrets.token_hex(16),
            "spec": serialise(run),
            "interval": self._plan.interval,
            "references": members[0].profile.references,
            "placements": serialise(placements),
            "addresses": addresses,
            "tensors": serialise(get_layout(run.workload.model, run.workload.data)),
        }
        for member in members:
            member.link.send("run", b"", host=member.host, **order)

    def _check_stop(self) -> None:
        """Stop at the target, at the sample limit, or if training cannot continue without a lost host."""
        run = self.run
        now = self._now()
        if self._is_stopping or not 0 < now < run.horizon.time:
            return
        has_enough_samples = run.max_samples is not None and sum(self._samples.values()) >= run.max_samples
        if has_enough_samples or (run.stops_at_target and self._evaluations.target_reached):
            self._stop(now)
        elif self._observed.losses:
            last_change = max(self._last_step, *self._observed.losses.values())
            if now - last_change > STALL_FACTOR * self._longest_pause:
                self._observed.degraded.append(f"no worker computed any more, so the run was stopped at {now:.0f} s")
                self._stop(now)

    def _stop(self, end: float) -> None:
        if not self._is_stopping and end < self.run.horizon.time:
            self._is_stopping = True
            self._models.end = end
            self._coordinator.broadcast("stop", time=end)

    def _write_results(self) -> None:
        observed = self._observed
        losses = []
        for member in self._coordinator.lost:
            if member.host in observed.losses:
                text = f"{member.host} was lost at {observed.losses[member.host]:.1f} s ({member.loss})"
                if (since := self._models.omitted.get(member.host)) is not None:
                    text += f", and the workers' average lacks its model from {since:g} s on"
                losses.append(text)
        observed.degraded[:0] = losses
        if skipped := self._models.skipped:
            problem = f"TMPDIR was full on {join_truncated(sorted(set(skipped.values())))}"
            effect = f"the run lacks {format_count(len(skipped), 'evaluation')} from {min(skipped):g} s on"
            observed.degraded.append(f"{problem}, so {effect}")
        write_tables(self.run, self.run_dir, self._evaluations, observed)
        write_observations(self.run, self.run_dir, observed, self._models.end)
        self.run_dir.remove_records()
        self.run_dir.finish()
        self._state = "done"
        self.finished = True
        self._show_progress()

    # Messages

    def _handle_loss(self, member: Member) -> None:
        if self._start < math.inf and member.host not in self._reached["done"]:
            self._observed.losses[member.host] = max(member.link.last_heard - self._start, 0.0)
            self._models.mark_lost(member.host)
            self._wake_evaluator()

    def _handle_message(self, host: str, message: Message) -> None:
        kind = message["kind"]
        if kind == "report":
            self._handle_report(message)
        elif kind == "progress":
            self._handle_progress(host, message["samples"])
            self._is_computing[host] = message.get("is_computing", False)
        elif kind == "limit":
            self._stop(message["time"])
        elif kind == "uploading":
            self._upload_size += message["size"]
        elif kind == "skipped":
            self._models.skip(host, message["time"])
        elif kind in ("snapshot", "replica"):
            self._handle_model(host, message)
        else:
            self._reached[kind].add(host)
            if "clock" in message:
                self._observed.summaries[host] = {"clock": message["clock"], "uploaded": message["uploaded"]}

    def _handle_report(self, report: Message) -> None:
        node = report["node"]
        self._reached[report["state"]].add(node)
        if report["state"] == TRAINED:
            self._models.first_steps[node] = report["time"]
        elif report["state"] == "failed" and not self._error:
            self._error = f"{node}: {report['reason']}\n{report['trace']}"

    def _handle_progress(self, worker: str, samples: int) -> None:
        if samples > self._samples.get(worker, 0):
            now = self._now()
            if not self._observed.losses:
                self._longest_pause = max(self._longest_pause, now - self._last_step)
            self._last_step = now
        self._samples[worker] = samples

    def _get_directory(self, host: str, folder: str) -> Path:
        directories = {
            RECORDS: self.run_dir.records_dir,
            MODELS: self._models_dir / "hosts" / host,
            FILES: self.run_dir.path / "hosts" / host,
        }
        return directories[folder]

    def _handle_model(self, host: str, message: Message) -> None:
        path = self._get_directory(host, MODELS) / Path(message["name"]).name
        if message["kind"] == "snapshot":
            version = self._models.add_snapshot(path)
            follows_plan = version > 0 and host != self._coordinator.members[0].host
        else:
            self._models.add_replica(host, message["time"], path if message["name"] else None)
            follows_plan = bool(message["name"])
        if follows_plan and self._plan.is_reduced:
            self._observed.interval = self._plan.interval
        self._wake_evaluator()

    # Evaluation

    def _open_evaluator(self) -> None:
        spool = (self._models_dir / "spool").absolute()
        spool.mkdir(parents=True)
        no_slots = SlotLayout(0, 1)
        handles = self._service.add_guest(
            self.id, self.run, self._models_dir / "slots", no_slots, spool, self.run_dir.path
        )
        os.close(handles.response_fd)
        os.set_blocking(handles.request_fd, False)
        self._evaluator_fd = handles.request_fd

    def _wake_evaluator(self) -> None:
        if self._evaluator_fd >= 0:
            with suppress(BlockingIOError, BrokenPipeError):  # it is behind, or reports its own failure
                os.write(self._evaluator_fd, b"wake")

    def _close_evaluator(self) -> None:
        """Tell the evaluator that no more models follow."""
        if self._evaluator_fd >= 0:
            os.close(self._evaluator_fd)
            self._evaluator_fd = -1

    def _handle_evaluation(self, message: dict[str, Any]) -> None:
        self._last_evaluation = time.monotonic()
        if "failed" in message:
            self._error = self._error or f"compute service: {message['failed']}"
        elif "finished" in message:
            self._is_evaluated = True
        elif "evaluated" not in message:
            self._evaluations.add(message)

    def _show_progress(self, detail: str = "") -> None:
        progress = Progress(
            self.run.title,
            self.run.seed,
            self._state,
            min(max(self._now(), 0.0), self._models.end),
            self._evaluations.score,
            machine_seconds=self.elapsed,
            detail=detail,
            samples=dict(self._samples),
            dead=sorted(self._observed.losses),
            scored=self._evaluations.score_time,
            is_computing=any(self._is_computing.values()),
        )
        self.updates.append(progress)
