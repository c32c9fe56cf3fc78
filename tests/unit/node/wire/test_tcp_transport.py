"""Tests for the options of a node's sockets."""

import socket
import sys

import pytest

from testbed.network.model import Tcp
from testbed.node.wire.tcp_transport import SocketOptionError, configure_socket

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="requires Linux's socket options")


def test_small_messages_do_not_wait_for_acknowledgements():
    with socket.socket() as sock:
        configure_socket(sock, Tcp("reno"))
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)


def test_the_requested_congestion_control_is_used_or_refused():
    with socket.socket() as sock:
        configure_socket(sock, Tcp("reno"))  # the only one that every kernel offers to every user
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, 16).rstrip(b"\0") == b"reno"
        with pytest.raises(SocketOptionError, match="does not support congestion control 'absent'"):
            configure_socket(sock, Tcp("absent"))


def test_forbidden_congestion_control_is_not_called_unsupported() -> None:
    class Unprivileged(socket.socket):
        def setsockopt(self, level, option, value):
            if option == socket.TCP_CONGESTION:
                raise PermissionError

    with Unprivileged() as sock, pytest.raises(SocketOptionError, match="'cubic' is not allowed for ordinary users"):
        configure_socket(sock, Tcp("cubic"))
