"""The warnings that `testbed run` and `testbed check` give before training."""

from testbed.analysis.preview import PlannedComparison
from testbed.record.caveat import select_caveats
from testbed.runner.validation.settings_checks import find_settings_caveats, preview_caveats
from testbed.runner.validation.workload_preview import inspect_workloads
from testbed.spec.loader.sweep import Sweep
from testbed.spec.run import RunSpec
from testbed.workload.checks import find_workload_caveats


def list_settings_warnings(sweep: Sweep) -> list[str]:
    """Return what all checks say about an experiment's settings, apart from the fairness of its comparison."""
    name = sweep.first.name
    caveats = find_settings_caveats(sweep)[name] + preview_caveats(sweep, compares=False)[name]
    return [str(caveat) for caveat in caveats]


def list_workload_warnings(run: RunSpec) -> list[str]:
    """Return the adjustments to a run's data and model, and then the problems of its inputs."""
    (workload,) = inspect_workloads([[run]], may_use_torch=False)
    problems = select_caveats(PlannedComparison([run], workload).check_inputs())
    return [str(caveat) for caveat in (*find_workload_caveats(run), *problems)]
