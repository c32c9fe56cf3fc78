"""Mininet nodes that need no process each.

They keep the API of their Mininet base class. A node is a network namespace held open by a
descriptor. Its shell starts on first use, because a shell costs a hundred times as much as the rest
of a node.
"""

from __future__ import annotations

import errno
import os
import pty
import select
import subprocess
import termios
from typing import Any

from testbed.emulation import namespaces, netlink
from testbed.emulation.mininet_compat import Node
from testbed.emulation.netlink import Netlink

_LOOPBACK = 1
_UP = 1
_PROMPT = chr(127)


class NlNode(Node):  # type: ignore[misc]
    """A Mininet node that is a network namespace, with a shell only on demand."""

    addressed = True
    """Whether interfaces have addresses."""
    isSetup = True  # skips Mininet's search for mnexec and ifconfig, which only a shell would need
    shell: Any

    def startShell(self, mnopts: Any = None) -> None:
        """Create the namespace, unless the node was given one. Called by Mininet's constructor; no shell starts yet."""
        given = self.params.get("namespace")
        self.namespace = namespaces.create() if given is None else given
        self.netlink = Netlink(self.namespace)
        self.netlink.post(netlink.NEWLINK, 0, netlink.link(_LOOPBACK, _UP, _UP), f"{self.name}: lo up")

    def mountPrivateDirs(self) -> None:
        """Refuse private directories: they need a mount namespace, which these nodes lack."""
        if self.privateDirs:
            raise ValueError(f"{self.name}: private directories are not supported: nodes have no mount namespace")

    def unmountPrivateDirs(self) -> None:
        """Do nothing: there are no private directories."""

    @property
    def pid(self) -> int:
        """The shell's process id. Reading it starts the shell."""
        self.ensure_shell()
        return int(self.shell.pid)

    @pid.setter
    def pid(self, value: Any) -> None:
        """Ignore the None that the base class's constructor assigns."""

    def ensure_shell(self) -> None:
        """Start the shell on a pseudo-terminal in the node's namespace, unless it is already running."""
        if self.shell:
            return
        self.netlink.flush()
        self.master, self.slave = pty.openpty()
        modes = termios.tcgetattr(self.slave)
        modes[3] &= ~termios.ECHO
        termios.tcsetattr(self.slave, termios.TCSANOW, modes)
        self.shell = self._popen(
            ["bash", "--norc", "--noediting", "+m", "-is", f"mininet:{self.name}"],
            stdin=self.slave,
            stdout=self.slave,
            stderr=self.slave,
            env={**os.environ, "PS1": _PROMPT, "HISTFILE": ""},
        )
        self.stdin = self.stdout = os.fdopen(self.master, "r")
        self.pollOut = select.poll()
        self.pollOut.register(self.stdout)
        self.outToNode[self.master] = self.inToNode[self.master] = self
        self.readbuf = ""
        self.waiting = True
        self.waitOutput()

    def _popen(self, cmd: list[str], **params: Any) -> subprocess.Popen[Any]:
        """Start a process in the node's namespace, in a session of its own so that ^C does not reach it."""
        params.setdefault("start_new_session", True)
        with namespaces.inside(self.namespace):
            return subprocess.Popen(cmd, **params)

    def popen(self, *args: Any, **kwargs: Any) -> Any:
        """As in Mininet, but without running the command through mnexec."""
        self.netlink.flush()
        kwargs.setdefault("mncmd", [])
        os.environ.setdefault("SHELL", "/bin/bash")  # Mininet reads it for shell=True
        return super().popen(*args, **kwargs)

    def cmd(self, *args: Any, **kwargs: Any) -> Any:
        """As in Mininet, after the queued netlink requests have taken effect."""
        self.ensure_shell()
        self.netlink.flush()
        return super().cmd(*args, **kwargs)

    def sendCmd(self, *args: Any, **kwargs: Any) -> None:
        """As in Mininet, after the queued netlink requests have taken effect."""
        self.ensure_shell()
        self.netlink.flush()
        super().sendCmd(*args, **kwargs)

    def config(self, **params: Any) -> dict[str, Any]:
        """Set the MAC address, the IP address and the default route, where given."""
        results: dict[str, Any] = {}
        for name, setter in (("mac", "setMAC"), ("ip", "setIP"), ("defaultRoute", "setDefaultRoute")):
            self.setParam(results, setter, **{name: params.get(name)})
        return results

    def end_shell(self) -> None:
        """End the shell and everything that runs in it."""
        super().terminate()

    def terminate(self) -> None:
        """End the shell and release the namespace. Safe to call twice."""
        self.end_shell()
        if self.namespace >= 0:
            self.netlink.close()
            os.close(self.namespace)
            self.namespace = -1

    def write_sysctl(self, key: str, value: str) -> None:
        """Set a sysctl in the node's namespace and read it back. Raises OSError naming the key if the value differs.

        A failed write alone is no error: in some containers sysctls are read-only but already have the value.
        """
        path, write_error = f"/proc/sys/{key}", None
        with namespaces.inside(self.namespace):
            try:
                with open(path, "w") as file:
                    file.write(value)
            except OSError as error:
                write_error = error
            with open(path) as file:
                current = file.read()
        if current.split() != value.split():
            reason = write_error.strerror if write_error else f"the value is {current.strip()}"
            code = write_error.errno if write_error else errno.EINVAL
            raise OSError(code, f"{self.name}: cannot set {key} to {value}: {reason}")

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name}: {','.join(f'{i}:{i.IP()}' for i in self.intfList())}>"


class NlHost(NlNode):
    """A host."""


class NlRouter(NlNode):
    """A site's router, reachable at its loopback address."""

    def IP(self, intf: Any = None) -> str:
        """Return the router's loopback address, or that of an interface."""
        return str(super().IP(intf)) if intf else str(self.params["address"])
