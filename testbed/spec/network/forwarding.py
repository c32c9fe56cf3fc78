"""The keys `network.forwarding` and `network.controller`.

controller: ./app.py
controller: [./monitor.py, ryu.app.simple_switch_13]
controller: {use: ./app.py, static_arp: true, warmup: 10 s}

Applications are parsed here, but only the controller's process imports them.
"""

import ast
import os
import re
import warnings
from collections import Counter
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import Field, PlainValidator, ValidationInfo

from testbed.network.controller import REST_REFUSAL, SUPPLIED_APPLICATIONS, Controller, is_rest_module
from testbed.network.model import Network
from testbed.network.script import Script
from testbed.spec.parsing.diagnostics import field_error, quote, value_error
from testbed.spec.parsing.paths import read_relative
from testbed.spec.parsing.section import Section, accepts
from testbed.spec.parsing.spelling import is_keyword
from testbed.spec.parsing.units import Duration

Forwarding = Annotated[Literal["routed", "sdn"], Field(examples=["sdn"])]
"""Forwarding mode: `routed` (Linux routers with static routes) or `sdn` (Open vSwitch with a rerouting controller)."""
MAX_WARMUP = 300
"""Maximum warm-up in seconds. A run that is silent for much longer counts as hung."""
_MODULE = re.compile(r"(ryu|os_ken)(\.\w+)+")


def _check_source(path: Path) -> str:
    """Return the absolute path of an application, or raise `ValueError` if it is not valid Python."""
    try:
        with warnings.catch_warnings(action="ignore"):
            ast.parse(path.read_bytes())
    except OSError as error:
        raise ValueError(f"cannot read {path.name}: {error.strerror}.") from None
    except SyntaxError as error:
        raise ValueError(f"{path.name}:{error.lineno or 1}: {error.msg}; the file must be valid Python 3.") from None
    return os.path.abspath(path)


def _parse_application(value: Any, base_dir: Path | None) -> str:
    if isinstance(value, str) and value.endswith(".py"):
        return read_relative(value, base_dir, _check_source, "a Ryu or os-ken application")
    if not isinstance(value, str) or not _MODULE.fullmatch(value):
        raise value_error('a Python file such as "./app.py", "ryu.app.simple_switch_13" or "none"', value)
    module = value.partition(".")[2]
    if is_rest_module(module):
        raise ValueError(f"{value}: {REST_REFUSAL}.")
    if module not in SUPPLIED_APPLICATIONS:
        choices = " or ".join(f'"ryu.{name}"' for name in SUPPLIED_APPLICATIONS)
        raise ValueError(f"{quote(value)} is not included; give the path of its file, or use {choices}.")
    return value


@accepts(str, list[str])
def _parse_applications(value: Any, info: ValidationInfo) -> tuple[str, ...]:
    items = value if isinstance(value, list) and value else [value]
    applications = tuple(_parse_application(item, info.context) for item in items)
    names = [Path(application).name for application in applications]
    for name in names:
        if names.count(name) > 1:
            raise ValueError(f"two applications are called {quote(name)}; remove or rename one.")
    return applications


class ControllerSection(Section):
    """The Ryu or os-ken applications that control the switches, and their options."""

    use: Annotated[tuple[str, ...], PlainValidator(_parse_applications), Field(examples=["./app.py"])]
    warmup: Annotated[Duration, Field(examples=["10 s"])] = Controller.warmup
    static_arp: Annotated[bool, Field(examples=["true"])] = Controller.static_arp
    observe_links: Annotated[bool, Field(examples=["false"])] = Controller.observe_links


@accepts(str, list[str], ControllerSection)
def _parse_controller(value: Any, info: ValidationInfo) -> Controller | None:
    if value is None or is_keyword(value, "none"):
        return None
    if not isinstance(value, dict):
        return with_project(Controller(_parse_applications(value, info)), info.context)
    if is_keyword(value.get("use"), "none"):
        return None
    section = ControllerSection.model_validate(value, context=info.context)
    if section.warmup > MAX_WARMUP:
        raise field_error(f"expected at most {MAX_WARMUP} s, got {section.warmup:g} s.", "warmup")
    is_arp_explicit = "static_arp" in section.model_fields_set
    controller = Controller(section.use, section.warmup, section.static_arp, section.observe_links, is_arp_explicit)
    return with_project(controller, info.context)


def with_project(controller: Controller, base_dir: Path | None) -> Controller:
    """Return the controller with `base_dir` as its project's directory, if its first application is in there."""
    if not controller.files or base_dir is None:
        return controller
    home = Path(controller.files[0]).parent.resolve()
    if not home.is_relative_to(base_dir.resolve()):
        return controller
    return replace(controller, project=os.path.relpath(base_dir.resolve(), home))


ControllerKey = Annotated[Controller | None, PlainValidator(_parse_controller), Field(examples=["./app.py"])]


def with_controller(network: Network, controller: Controller | None, keys: set[str]) -> Network:
    """Return the network with switches that obey `controller`, if any. `keys` are those that its section sets."""
    if controller is None:
        return network
    if "forwarding" in keys and network.forwarding != "sdn":
        raise field_error(f'a controller needs switches; remove "forwarding: {network.forwarding}".', "controller")
    if network.script is not None:
        _check_script(network, network.script)
    return replace(network, forwarding="sdn", controller=controller)


def _check_script(network: Network, script: Script) -> None:
    """Reject a Mininet script in which anything but a switch forwards packets."""
    sites = {site.name for site in network.sites}
    nodes = [node for node in script.nodes if node.name in sites]
    if not any(node.kind == "switch" for node in nodes):
        raise field_error("the script has no switch to control; add one, or remove this key.", "controller")
    num_links = Counter(end for link in network.links for end in (link.a, link.b))
    num_links.update(site.name for site in network.sites for host in site.hosts if host != site.name)
    for node in nodes:
        if node.kind != "switch" and num_links[node.name] > 1:
            problem = f"{quote(node.original)} is a {node.kind} with several links"
            fix = "make it a switch, or give it one link"
            raise field_error(f"{problem}, but a controller needs one subnet of switches; {fix}.", "controller")


def resolve_controller_paths(value: Any, base_dir: Path) -> Any:
    """Return the unvalidated content of a `controller` key, with its files resolved against `base_dir`."""
    if isinstance(value, dict):
        return type(value)({key: resolve_controller_paths(item, base_dir) for key, item in value.items()})
    if isinstance(value, list):
        return [resolve_controller_paths(item, base_dir) for item in value]
    if isinstance(value, str) and value.endswith(".py"):
        return os.path.abspath(base_dir / value)
    return value
