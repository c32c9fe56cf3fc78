"""An import hook that makes `ryu` another name of os-ken, and supplies the parts that os-ken lacks."""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import ModuleType

from testbed.network.controller import REST_REFUSAL, SUPPLIED_APPLICATIONS, is_rest_module

_SUPPLIED = (*SUPPLIED_APPLICATIONS, "app.wsgi")


class _AliasImporter(MetaPathFinder, Loader):
    """Importer that returns the same module under both names, because events are dispatched by their class."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        package, dot, module = name.partition(".")
        if package not in ("ryu", "os_ken"):
            return None
        if is_rest_module(module):
            raise ImportError(f"{name}: {REST_REFUSAL}")
        if module in _SUPPLIED:
            return ModuleSpec(name, self, loader_state=f"{__package__}.{module.removeprefix('app.')}")
        real_name = f"os_ken{dot}{module}"
        if package == "ryu" and find_spec(real_name) is not None:
            return ModuleSpec(name, self, loader_state=real_name)
        return None

    def exec_module(self, module: ModuleType) -> None:
        assert module.__spec__ is not None
        sys.modules[module.__name__] = import_module(module.__spec__.loader_state)


def install_aliases() -> None:
    """Make the imports of a Ryu application work on os-ken in this process."""
    from os_ken import exception
    from os_ken.base import app_manager

    app_manager.RyuApp = app_manager.OSKenApp
    exception.RyuException = exception.OSKenException
    sys.meta_path.insert(0, _AliasImporter())
