"""Throw-away certificates for TLS tests, made with the openssl program."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.support.programs import find_program

_NEW_KEY = ("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")


@dataclass(frozen=True)
class Certificate:
    """Paths of a certificate, its private key, and the certificate of the authority that signed it."""

    cert: Path
    key: Path
    ca: Path


class Authority:
    """A certificate authority with its files in *directory*. With a *parent*, it is an intermediate one."""

    def __init__(self, directory: Path, parent: Authority | None = None) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self._directory = directory
        self.ca = directory / "ca.pem"
        self._key = directory / "ca.key"
        usage = "keyUsage = critical, keyCertSign, cRLSign"  # Python requires it
        names = ("-subj", "/CN=middle", "-CA", parent.ca, "-CAkey", parent._key) if parent else ("-subj", "/CN=test")
        _openssl(*_NEW_KEY, "-x509", *names, "-addext", usage, "-keyout", self._key, "-out", self.ca)

    def write_revocation_list(self, *, expired: bool) -> Path:
        """Write a list that revokes nothing, always to the same file."""
        config, index, path = (self._directory / name for name in ("ca.cnf", "index", "ca.crl"))
        index.touch()
        config.write_text(f'[ca]\ndefault_ca = own\n[own]\ndatabase = "{index}"\ndefault_md = sha256\n')
        past = ("-crl_lastupdate", "20000101000000Z", "-crl_nextupdate", "20000102000000Z")
        validity = past if expired else ("-crldays", "2")
        _openssl("ca", "-config", config, "-gencrl", "-cert", self.ca, "-keyfile", self._key, *validity, "-out", path)
        return path

    def issue(self, name: str = "broker", *, expired: bool = False, host: str = "IP:127.0.0.1") -> Certificate:
        """Return a new certificate for *host*, also usable for a client."""
        issued = Certificate(self._directory / f"{name}.pem", self._directory / f"{name}.key", self.ca)
        request = self._directory / f"{name}.csr"
        names = ("-subj", f"/CN={name}", "-addext", f"subjectAltName = {host}")
        _openssl(*_NEW_KEY, *names, "-keyout", issued.key, "-out", request)
        sign = ("-CA", self.ca, "-CAkey", self._key, "-CAcreateserial", "-days", "0" if expired else "2")
        _openssl("x509", "-req", "-in", request, "-copy_extensions", "copy", *sign, "-out", issued.cert)
        return issued


def issue_as_mosquitto_says(directory: Path) -> Certificate:
    """Return a certificate for `localhost` that was made with the commands of mosquitto-tls(7)."""
    issued = Certificate(directory / "server.crt", directory / "server.key", directory / "ca.crt")
    ca_key, request = directory / "ca.key", directory / "server.csr"
    authority = ("-new", "-x509", "-days", "2", "-extensions", "v3_ca", "-keyout", ca_key, "-out", issued.ca)
    _openssl("req", *authority, "-nodes", "-subj", "/CN=home")
    _openssl("genrsa", "-out", issued.key, "2048")
    _openssl("req", "-out", request, "-key", issued.key, "-new", "-subj", "/CN=localhost")
    sign = ("-CA", issued.ca, "-CAkey", ca_key, "-CAcreateserial", "-out", issued.cert, "-days", "2")
    _openssl("x509", "-req", "-in", request, *sign)
    return issued


def _openssl(*arguments: str | Path) -> None:
    command = [find_program("openssl"), *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stderr
