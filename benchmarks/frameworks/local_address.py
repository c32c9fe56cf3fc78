"""Make Ray and NVFlare resolve their host's name, instead of asking for the route to an outside address.

Install this module in their environment, with a `.pth` file that contains `import local_address`.
"""

import socket
import sys
from importlib.machinery import PathFinder, SourceFileLoader

LOOK_UPS = {
    "nvflare.private.fed.authenticator": "_get_client_ip",
    **dict.fromkeys(("ray._common.network_utils", "ray._private.services"), "node_ip_address_from_perspective"),
}


class PatchingLoader(SourceFileLoader):
    @classmethod
    def find_spec(cls, name, path, target=None):
        if spec := PathFinder.find_spec(name, path) if name in LOOK_UPS else None:
            spec.loader = cls(name, spec.origin)
        return spec

    def exec_module(self, module):
        super().exec_module(module)
        setattr(module, LOOK_UPS[self.name], lambda *_: socket.gethostbyname(socket.gethostname()))


sys.meta_path.insert(0, PatchingLoader)
