"""Entry point of the process that runs a user's applications, in place of `ryu-manager`.

The process reads a JSON object from stdin, with the "controller", the number of "switches", the "seed" and the
"directory" for its reports. On stdout, it prints `READY` once all switches have connected, and the cause of a crash as
its last line. All other output goes to stderr.
"""

import inspect
import json
import logging
import os
import random
import sys
import threading
import time
import traceback
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec, module_from_spec, spec_from_file_location
from pathlib import Path
from types import ModuleType
from typing import Any, NoReturn

from testbed.engines.mininet.sdn.ryu_compat import aliases, tasks
from testbed.network.controller import ERRORS_FILE, Controller
from testbed.spec.serialisation import deserialise
from testbed.system.atomic_write import write_atomically
from testbed.usercode.inputs.variables import start_variable_log
from testbed.usercode.search import is_library_path

READY = "ready"
MAX_ERRORS = 5
"""Maximum number of different errors in `ERRORS_FILE`. The log has all of them."""
REST_WARNING = (
    "The controller's REST interface is not served",
    "if a client would install flows, install them from an event handler",
)
QUEUE_WARNING = (
    "The controller's set_queue and enqueue actions have no effect, because every port has one queue",
    'separate the traffic by its path, or use "qdisc: fq_codel"',
)


class ApplicationError(Exception):
    """A file cannot be used as an application."""


class _Reporter(logging.Handler):
    """Reporter of the controller's state. As a log handler, it records the exceptions of event handlers."""

    def __init__(self, controller: Controller, directory: Path) -> None:
        super().__init__(logging.ERROR)
        self._folders = [Path(file).parent for file in controller.files]
        self._errors: list[str] = []
        self._warnings: list[tuple[str, str]] = []
        self._errors_path = directory / ERRORS_FILE
        self._file_lock = threading.Lock()
        self._pipe = os.dup(1)
        os.dup2(2, 1)

    def send(self, line: str) -> None:
        """Send a line to the parent process."""
        os.write(self._pipe, f"{line}\n".encode(errors="replace"))

    def emit(self, record: logging.LogRecord) -> None:
        error = record.exc_info[1] if record.exc_info else None
        if isinstance(error, SystemExit):
            self.crash(error)
        if error is not None:
            self.record_error(self._describe(error))

    def record_error(self, text: str) -> None:
        """Record an error after which the controller continues."""
        if text not in self._errors and len(self._errors) < MAX_ERRORS:
            self._errors.append(text)
            self._save()

    def warn(self, text: str, action: str) -> None:
        """Record that something which the controller asks for has no effect."""
        if (text, action) not in self._warnings:
            self._warnings.append((text, action))
            logging.warning("testbed: %s; %s", text, action)
            self._save()

    def _save(self) -> None:
        with self._file_lock:
            content = {"errors": self._errors, "warnings": self._warnings}
            write_atomically(self._errors_path, json.dumps(content, indent=1) + "\n")

    def crash(self, error: Any) -> NoReturn:
        """Report an uncaught exception and exit."""
        traceback.print_exception(error)
        self.send(self._describe(error))
        os._exit(1)

    def _describe(self, error: BaseException) -> str:
        """Describe an exception in one line, with its innermost location in the user's files."""
        if isinstance(error, ApplicationError):
            return str(error)
        text = " ".join(f"{type(error).__name__}: {error}".split())[:500]
        for frame in reversed(traceback.extract_tb(error.__traceback__)):
            path = Path(frame.filename)
            if not is_library_path(path) and any(path.is_relative_to(folder) for folder in self._folders):
                return f"{path.name}:{frame.lineno}: {text}"
        return text


def _set_up_framework(controller: Controller) -> str:
    """Prepare Ryu if it is installed and the applications are written for it, or else os-ken. Return its package."""
    uses_os_ken = any(b"os_ken" in Path(file).read_bytes() for file in controller.files)
    if find_spec("ryu") is not None and not uses_os_ken:
        import_module("ryu.lib.hub").patch(thread=False)
        return "ryu"
    os.environ["OSKEN_HUB_TYPE"] = "native"
    tasks.patch_hub(import_module("os_ken.lib.hub"))
    aliases.install_aliases()
    return "os_ken"


def _observe_queue_actions(package: str, reporter: _Reporter) -> None:
    """Warn when an action that selects a queue is sent. A switch accepts it even if it has no such queue."""

    def observe(action: Any) -> None:
        encode = action.serialize

        def serialize(*args: Any) -> Any:
            reporter.warn(*QUEUE_WARNING)
            return encode(*args)

        action.serialize = serialize

    for minor in (0, 2, 3, 4, 5):
        parser = import_module(f"{package}.ofproto.ofproto_v1_{minor}_parser")
        for name in vars(parser).keys() & {"OFPActionSetQueue", "OFPActionEnqueue", "NXActionSetQueue"}:
            observe(getattr(parser, name))


def _import_file(path: Path) -> ModuleType:
    """Import a file under its own name, by which other applications may import it too, unless that name is taken."""
    name = path.stem.replace(",", "_")  # the manager splits names at commas
    if name in sys.modules:
        if getattr(sys.modules[name], "__file__", None) == str(path):
            return sys.modules[name]
        name += "_application"
    spec = spec_from_file_location(name, path)
    assert spec is not None and spec.loader is not None
    module = sys.modules[name] = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def _load_applications(controller: Controller, package: str) -> Any:
    """Import the applications and the services that they need, and return their manager."""
    app_manager = import_module(f"{package}.base.app_manager")
    handler = import_module(f"{package}.controller.ofp_handler")
    sys.path[:0] = [os.path.dirname(file) for file in controller.files]
    manager = app_manager.AppManager.get_instance()
    names = []
    for application in controller.applications:
        module = _import_file(Path(application)) if application in controller.files else import_module(application)
        selected = manager.load_app(module.__name__)
        if selected is None:
            raise ApplicationError(f"{Path(application).name} defines no subclass of RyuApp or OSKenApp")
        for _, other in inspect.getmembers(module, inspect.isclass):
            if other is not selected and issubclass(other, selected):
                problem = f"Ryu would run {selected.__name__}, the first class by name, instead of {other.__name__}"
                raise ApplicationError(f"{Path(application).name}: {problem}; move the base class to another file")
        names.append(module.__name__)
    names.append(handler.__name__)
    # These modules request their services by inspecting the stack, which an alias or a helper module defeats.
    for api, service in (("topology.api", "topology.switches"), ("app.ofctl.api", "app.ofctl.service")):
        if f"{package}.{api}" in sys.modules:
            names.append(f"{package}.{service}")
    manager.load_apps(names)
    unique = {cls: name for name, cls in manager.applications_cls.items()}  # a service may be required by two names
    manager.applications_cls = {name: cls for cls, name in unique.items() if cls not in manager.contexts_cls.values()}
    return manager


def _configure(controller: Controller, package: str) -> None:
    """Parse the options that the applications have registered, with their defaults."""
    options = import_module(f"{package}.cfg").CONF
    options(args=[], project=package, default_config_files=[], default_config_dirs=[])
    options.set_override("ofp_listen_host", "127.0.0.1")
    if "observe_links" in options:
        options.set_override("observe_links", controller.observe_links)


def _observe_switches(manager: Any, package: str, num_switches: int, reporter: _Reporter) -> None:
    """Add an application that reports when all switches have connected, and the messages that they reject."""
    base = import_module(f"{package}.base.app_manager").RyuApp
    events = import_module(f"{package}.controller.ofp_event")
    handler = import_module(f"{package}.controller.handler")
    connected: set[int] = set()

    class SwitchObserver(base):  # type: ignore[misc, valid-type]
        @handler.set_ev_cls(events.EventOFPStateChange, handler.MAIN_DISPATCHER)  # type: ignore[untyped-decorator]
        def on_connection(self, event: Any) -> None:
            connected.add(event.datapath.id)
            if len(connected) == num_switches:
                reporter.send(READY)

        @handler.set_ev_cls(events.EventOFPErrorMsg)  # type: ignore[untyped-decorator]
        def on_error(self, event: Any) -> None:
            switch = event.msg.datapath
            code = f"error type {event.msg.type}"
            with suppress(AttributeError):  # the errors of extensions have no code
                code = switch.ofproto.ofp_error_code_to_str(event.msg.type, event.msg.code)
            text = f"switch {switch.id} rejected a message with {code}"
            self.logger.error(text)
            reporter.record_error(text)

    manager.instantiate(SwitchObserver)


def _add_timestamp(record: logging.LogRecord) -> bool:
    record.monotonic = time.monotonic()
    return True


def main() -> None:
    """Run the applications until the process is killed."""
    config = json.load(sys.stdin)
    controller = deserialise(Controller, config["controller"])
    reporter = _Reporter(controller, Path(config["directory"]))
    sys.excepthook = lambda kind, error, trace: reporter.crash(error)
    threading.excepthook = lambda arguments: reporter.crash(arguments.exc_value)
    console = logging.StreamHandler()
    console.addFilter(_add_timestamp)
    logging.basicConfig(level=logging.INFO, format="%(monotonic).3f %(message)s", handlers=[console, reporter])
    package = _set_up_framework(controller)
    _observe_queue_actions(package, reporter)
    random.seed(config["seed"])
    start_variable_log(Path(config["directory"]), writer="controller")
    manager = _load_applications(controller, package)
    if any(cls.__name__ == "WSGIApplication" for cls in manager.contexts_cls.values()):
        reporter.warn(*REST_WARNING)
    _configure(controller, package)
    # Start at a whole second, so that the applications' timers do not depend on the duration of the imports.
    time.sleep(1 - time.monotonic() % 1)
    _observe_switches(manager, package, config["switches"], reporter)
    manager.instantiate_apps(**manager.create_contexts())
    tasks.start_tasks()
    import_module(f"{package}.lib.hub").Event().wait()


if __name__ == "__main__":
    main()
