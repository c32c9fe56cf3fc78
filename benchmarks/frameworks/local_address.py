"""Stop Ray and NVFlare from asking for the route to an outside address, by editing their installed source.

    python local_address.py SITE_PACKAGES

Each of them has a private function that finds the host's address in this way. A later definition in the same file
replaces it. Repeat the command after upgrading either package.
"""

import argparse
from pathlib import Path

FUNCTIONS = [
    ("ray/_common/network_utils.py", "node_ip_address_from_perspective"),
    ("ray/_private/services.py", "node_ip_address_from_perspective"),
    ("nvflare/private/fed/authenticator.py", "_get_client_ip"),
]
DEFINITION = """

def {name}(*args, **kwargs):  # added by local_address.py
    import socket

    return socket.gethostbyname(socket.gethostname())
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("site", type=Path, metavar="SITE_PACKAGES")
    site = parser.parse_args().site
    installed = [(site / file, name) for file, name in FUNCTIONS if (site / Path(file).parts[0]).is_dir()]
    if not installed:
        parser.error(f"{site} contains neither Ray nor NVFlare; pass the site-packages directory of their environment")
    for path, name in installed:
        if not path.is_file() or name not in path.read_text():
            parser.error(f"{path} has no {name}; install the version in docs/programs.md")
    for path, name in installed:
        source, definition = path.read_text(), DEFINITION.format(name=name)
        if definition not in source:
            path.unlink()  # it may be a hard link into a package cache
            path.write_text(source + definition)


if __name__ == "__main__":
    main()
