"""TLS 1.3 with mutual authentication: the certificates, and the handshake between an agent and rank 0.

There is no authority, and host names are not checked. A client sends its rank as the server name (SNI). Each end then
accepts only the certificate that it has on file for the other's rank, so every failure can name one file.
"""

import hashlib
import socket
import ssl
import time
from pathlib import Path
from typing import cast

from testbed.engines.hosts.launch import GUIDE, TLS_VARIABLE, Launch
from testbed.engines.hosts.link import HANDSHAKE_TIMEOUT, TLS_REQUIRED, TlsError
from testbed.errors import UserError
from testbed.listing import join_truncated
from testbed.paths import path_exists

Connection = ssl.SSLSocket | ssl.SSLObject

_RENEW = "create a new pair, and copy the certificate to every host"
_CHECK_CLOCKS = "check the machines' clocks"
_DATE_ERRORS = {9: f"is not valid yet; {_CHECK_CLOCKS}", 10: f"has expired; {_RENEW}"}
"""Descriptions by OpenSSL's verification code."""
_CERTIFICATE_ALERTS = ("UNKNOWN_CA", "CERTIFICATE", "DECRYPT_ERROR")


class _PeerContext(ssl.SSLContext):
    """A context that trusts only the certificate of one rank."""

    rank: int | None = None
    certificate = b""


class Credentials:
    """A host's key, and the certificates of all hosts."""

    def __init__(self, directory: Path, rank: int, world_size: int) -> None:
        """Read the files.

        Raises:
            UserError: If one is missing, invalid or expired.
        """
        self._directory = directory
        self._rank = rank
        self._name = f"rank{rank}"
        names = [*(f"{peer}.crt" for peer in range(world_size)), f"{rank}.key"]
        try:
            missing = [name for name in names if not path_exists(directory / name)]
        except OSError as error:
            raise UserError(f"{TLS_VARIABLE}: cannot read {directory} ({error.strerror}); allow access") from None
        if missing:
            action = f"it needs every host's RANK.crt and this host's RANK.key, as in {GUIDE}"
            raise UserError(f"{TLS_VARIABLE}: {directory} lacks {join_truncated(missing)}; {action}")
        self._clients = [self._make_context(ssl.PROTOCOL_TLS_CLIENT, peer) for peer in range(world_size)]
        self._servers = {f"rank{peer}": self._make_context(ssl.PROTOCOL_TLS_SERVER, peer) for peer in range(world_size)}
        self._listener = self._make_context(ssl.PROTOCOL_TLS_SERVER, None)
        self._listener.sni_callback = self._select_context
        if problem := self.describe_expiry():
            raise UserError(problem)

    def _make_context(self, protocol: int, peer: int | None) -> _PeerContext:
        context = _PeerContext(protocol)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # whoever has issued the certificate
        if protocol == ssl.PROTOCOL_TLS_SERVER:
            context.num_tickets = 0  # a node's sender takes any incoming byte for the end of its connection
        if peer is not None:
            context.rank = peer
            path = self._directory / f"{peer}.crt"
            try:
                context.certificate = _read_certificate(path)
                context.load_verify_locations(cadata=context.certificate)
            except OSError, ValueError:
                raise UserError(f"{TLS_VARIABLE}: {path} is not a readable PEM certificate; copy it again") from None
        key = self._directory / f"{self._rank}.key"
        try:
            context.load_cert_chain(key.with_suffix(".crt"), key, password="")  # OpenSSL would prompt for one
        except OSError:
            problem = f"{key} is unreadable, has a passphrase, or does not belong to {self._rank}.crt"
            raise UserError(f"{TLS_VARIABLE}: {problem}; {_RENEW}") from None
        return context

    def _select_context(self, connection: Connection, name: str | None, _: object) -> int | None:
        if name is None or name not in self._servers:
            return ssl.ALERT_DESCRIPTION_UNRECOGNIZED_NAME
        connection.context = self._servers[name]
        return None

    def list_fingerprints(self) -> dict[str, str]:
        """Return the digest of each certificate by file name."""
        return {f"{context.rank}.crt": hashlib.sha256(context.certificate).hexdigest() for context in self._clients}

    def describe_expiry(self, duration: float = 0.0) -> str:
        """Name the certificates that are not valid for another `duration` seconds, if any.

        Python reveals the dates of a certificate only if it may sign others, as those of `openssl req -x509` may. The
        handshake checks the rest.
        """
        expired = []
        for context in self._clients:
            for certificate in context.get_ca_certs():
                end = str(certificate["notAfter"])
                if ssl.cert_time_to_seconds(end) < time.time() + duration:
                    expired.append(f"{context.rank}.crt ({end})")
        if not expired:
            return ""
        verb = "would expire before the run ends" if duration else "expired"
        return f"{TLS_VARIABLE}: {join_truncated(expired)} in {self._directory} {verb}; {_RENEW}"

    def wrap_bio(self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, peer: int | None = None) -> ssl.SSLObject:
        """Return a connection to the rank `peer`, or else one that accepts any rank."""
        if peer is None:
            return self._listener.wrap_bio(incoming, outgoing, server_side=True)
        return self._clients[peer].wrap_bio(incoming, outgoing, server_hostname=self._name)

    def wrap_agent(self, sock: socket.socket) -> ssl.SSLSocket:
        """Take over a connection to rank 0. `authenticate` must follow."""
        return self._clients[0].wrap_socket(sock, server_hostname=self._name, do_handshake_on_connect=False)

    def wrap_coordinator(self, sock: socket.socket) -> ssl.SSLSocket:
        """Take over a connection that rank 0 has accepted. `authenticate` must follow.

        Raises:
            TlsError: If the peer sends nothing, like an agent without TLS, which waits for its challenge.
        """
        sock.settimeout(HANDSHAKE_TIMEOUT / 2)
        try:
            sock.recv(1, socket.MSG_PEEK)
        except TimeoutError:
            sock.sendall(TLS_REQUIRED)
            raise TlsError(f"it does not use TLS; set {TLS_VARIABLE} on every machine") from None
        sock.settimeout(HANDSHAKE_TIMEOUT)
        return self._listener.wrap_socket(sock, server_side=True, do_handshake_on_connect=False)


def _read_certificate(path: Path) -> bytes:
    """Return the first certificate of a PEM file in DER format. Text may precede it, and its issuers may follow."""
    text = path.read_text(errors="replace")
    start = text.index(ssl.PEM_HEADER)
    end = text.index(ssl.PEM_FOOTER, start) + len(ssl.PEM_FOOTER)
    return ssl.PEM_cert_to_DER_cert(text[start:end])


def load_credentials(launch: Launch) -> Credentials | None:
    """Return the host's credentials, or None if it does not use TLS."""
    if launch.tls_dir is None:
        return None
    return Credentials(launch.tls_dir, launch.rank, launch.world_size)


def authenticate(connection: Connection) -> int:
    """Perform or continue the handshake, and return the rank of the peer.

    Raises:
        TlsError: If the peer's certificate is not accepted.
        OSError: If the handshake needs more data, or fails for another reason.
    """
    failure = None
    try:
        connection.do_handshake()
    except ssl.SSLCertVerificationError as error:
        failure = error.verify_code
    context = cast(_PeerContext, connection.context)
    rank = context.rank
    if failure is not None and failure in _DATE_ERRORS:
        raise TlsError(f"{rank}.crt {_DATE_ERRORS[failure]}")
    # OpenSSL would also accept a certificate that the expected one has signed.
    if failure is not None or rank is None or connection.getpeercert(binary_form=True) != context.certificate:
        problem = f"the certificate of rank {rank} is unknown: it is not the {rank}.crt on {socket.gethostname()}"
        raise TlsError(f"{problem}; copy that file from rank {rank} to every host")
    return rank


def describe_rejection(error: OSError, rank: int) -> str:
    """Say why the peer has rejected the host with `rank`. Return an empty string if another attempt may succeed."""
    reason = getattr(error, "reason", None) or ""
    if "CERTIFICATE_EXPIRED" in reason:
        return f"it finds that {rank}.crt has expired; {_RENEW}"
    if "ALERT" in reason and any(alert in reason for alert in _CERTIFICATE_ALERTS):
        return f"it does not accept {rank}.crt; copy that file from rank {rank} to every host, and {_CHECK_CLOCKS}"
    if "UNRECOGNIZED_NAME" in reason:
        return f"it expects no {rank}.crt; set the same WORLD_SIZE on every machine"
    if reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
        return f"it does not use TLS; set {TLS_VARIABLE} on every machine"
    return ""
