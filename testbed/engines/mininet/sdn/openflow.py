"""Imports from os-ken, with a fallback to the API-compatible Ryu."""

import os

# Must be set before the first import. Native threads avoid monkey-patching the standard library.
os.environ.setdefault("OSKEN_HUB_TYPE", "native")

try:
    from os_ken.base.app_manager import AppManager
    from os_ken.base.app_manager import OSKenApp as Application
    from os_ken.controller import ofp_event
    from os_ken.controller.handler import CONFIG_DISPATCHER, MAIN_DISPATCHER, set_ev_cls
    from os_ken.lib import hub
    from os_ken.ofproto import ofproto_v1_3

    HANDLER = "os_ken.controller.ofp_handler"
except ModuleNotFoundError:
    from ryu.base.app_manager import AppManager
    from ryu.base.app_manager import RyuApp as Application
    from ryu.controller import ofp_event
    from ryu.controller.handler import CONFIG_DISPATCHER, MAIN_DISPATCHER, set_ev_cls
    from ryu.lib import hub
    from ryu.ofproto import ofproto_v1_3

    HANDLER = "ryu.controller.ofp_handler"

__all__ = [
    "CONFIG_DISPATCHER", "HANDLER", "MAIN_DISPATCHER", "AppManager", "Application", "hub", "ofp_event",
    "ofproto_v1_3", "set_ev_cls",
]  # fmt: skip
