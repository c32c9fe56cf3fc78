"""Run a `testbed` command in a new interpreter, without drawing the figures and the report.

Usage: python -m tests.support.without_report [ARG...]

It serves tests that signal the command or use another installation. Others use `tests.support.cli.run_without_report`.
"""

if __name__ == "__main__":  # the processes of simulated runs import this module too
    from testbed.cli import main
    from testbed.runner import experiment

    experiment.write_report = lambda comparison, sections: iter(())
    main()
