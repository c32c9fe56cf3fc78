"""Lightweight, API-compatible Mininet nodes without a dedicated process.

A node is a network namespace held open by a file descriptor. Its shell starts lazily, because it costs about 100 times
as much as the rest of the node.
"""

import errno
import os
import pty
import select
import subprocess
import termios
import tty
from typing import Any

from testbed.engines.mininet import namespaces, netlink
from testbed.engines.mininet.mininet_compat import Node
from testbed.engines.mininet.netlink import Netlink

_LOOPBACK_IFINDEX = 1
_IFF_UP = 1
_PROMPT = chr(127)
"""The character by which Mininet recognises the end of a command's output."""


class NlNode(Node):  # type: ignore[misc]
    """A Mininet node backed by a network namespace, with a lazily started shell."""

    has_ip = True
    """Whether the node's interfaces have IP addresses."""
    isSetup = True  # skips Mininet's search for mnexec and ifconfig, which only a shell would need
    shell: Any

    def startShell(self, mnopts: Any = None) -> None:
        """Create or adopt the namespace without starting a shell. Called by the base class constructor."""
        namespace = self.params.get("namespace")
        if namespace is None:
            namespace = namespaces.create_netns()
        self.namespace: int = namespace
        self.netlink = Netlink(self.namespace)
        body = netlink.pack_ifinfomsg(_LOOPBACK_IFINDEX, _IFF_UP, _IFF_UP)
        self.netlink.post(netlink.RTM_NEWLINK, 0, body, f"{self.name}: lo up")

    def mountPrivateDirs(self) -> None:
        """Reject private directories, which would require a mount namespace."""
        if self.privateDirs:
            raise ValueError(f"{self.name}: private directories are not supported: nodes have no mount namespace")

    def unmountPrivateDirs(self) -> None:
        """Do nothing: there are no private directories."""

    @property
    def pid(self) -> int:
        """PID of the shell, which is started if necessary."""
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
        modes[tty.LFLAG] &= ~termios.ECHO  # keeps a command out of its own output
        termios.tcsetattr(self.slave, termios.TCSANOW, modes)
        command = ["bash", "--norc", "--noediting", "+m", "-is", f"mininet:{self.name}"]
        env = {**os.environ, "PS1": _PROMPT, "HISTFILE": ""}
        self.shell = self._popen(command, stdin=self.slave, stdout=self.slave, stderr=self.slave, env=env)
        # The base class uses these attributes to communicate with the shell.
        self.stdout = os.fdopen(self.master, "r")
        self.stdin = self.stdout
        self.pollOut = select.poll()
        self.pollOut.register(self.stdout)
        self.outToNode[self.master] = self
        self.inToNode[self.master] = self
        self.readbuf = ""
        self.waiting = True
        self.waitOutput()  # consumes the first prompt

    def _popen(self, cmd: list[str], **params: Any) -> subprocess.Popen[Any]:
        """Start a process in the node's namespace, in a new session to shield it from Ctrl-C."""
        params.setdefault("start_new_session", True)
        with namespaces.use_netns(self.namespace):
            return subprocess.Popen(cmd, **params)

    def popen(self, *args: Any, **kwargs: Any) -> Any:
        """Start a process like `Node.popen`, but without mnexec."""
        self.netlink.flush()
        kwargs.setdefault("mncmd", [])
        os.environ.setdefault("SHELL", "/bin/bash")  # Mininet reads it for shell=True
        return super().popen(*args, **kwargs)

    def cmd(self, *args: Any, **kwargs: Any) -> Any:
        """Flush pending netlink requests, then run a command and return its output."""
        self.ensure_shell()
        self.netlink.flush()
        return super().cmd(*args, **kwargs)

    def sendCmd(self, *args: Any, **kwargs: Any) -> None:
        """Flush pending netlink requests, then start a command without waiting for it."""
        self.ensure_shell()
        self.netlink.flush()
        super().sendCmd(*args, **kwargs)

    def config(self, **params: Any) -> dict[str, Any]:
        """Set the MAC address, the IP address and the default route, where given."""
        results: dict[str, Any] = {}
        self.setParam(results, "setMAC", mac=params.get("mac"))
        self.setParam(results, "setIP", ip=params.get("ip"))
        self.setParam(results, "setDefaultRoute", defaultRoute=params.get("defaultRoute"))
        return results

    def stop_shell(self) -> None:
        """Terminate the shell and its children."""
        super().terminate()

    def terminate(self) -> None:
        """Terminate the shell and release the namespace. Idempotent."""
        self.stop_shell()
        if self.namespace >= 0:
            self.netlink.close()
            os.close(self.namespace)
            self.namespace = -1

    def write_sysctl(self, key: str, value: str) -> None:
        """Set a sysctl in the node's namespace and verify it.

        A failed write is ignored if the value is already correct, since sysctls are read-only in some containers.

        Raises:
            OSError: If the value read back differs.
        """
        path = f"/proc/sys/{key}"
        write_error = None
        with namespaces.use_netns(self.namespace):
            try:
                with open(path, "w") as file:
                    file.write(value)
            except OSError as error:
                write_error = error
            with open(path) as file:
                current = file.read()
        if current.split() == value.split():  # the kernel separates fields with tabs
            return
        message = f"{self.name}: cannot set {key} to {value}"
        if write_error is not None:
            raise OSError(write_error.errno, f"{message}: {write_error.strerror}")
        raise OSError(errno.EINVAL, f"{message}: the value is {current.strip()}")

    def __repr__(self) -> str:
        interfaces = ",".join(f"{interface}:{interface.IP()}" for interface in self.intfList())
        return f"<{type(self).__name__} {self.name}: {interfaces}>"


class NlHost(NlNode):
    """An end host."""


class NlRouter(NlNode):
    """A site's router, reachable at its loopback address."""

    def IP(self, intf: Any = None) -> str:
        """Return the address of `intf`, or the router's loopback address by default."""
        if intf:
            return str(super().IP(intf))
        return str(self.params["address"])
