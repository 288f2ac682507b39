"""Certificates of a test: an authority, and nodes' certificates that it signed."""

import os
import subprocess

from . import binaries
from .manual import blocks

NAMES = ["DNS:localhost", "IP:127.0.0.1"]
CA_USAGE = "keyUsage=critical,keyCertSign,cRLSign"  # Python 3.13 refuses a CA without it


class Authority:
    """Keeps everything in the folder: ca.crt, and what sign() makes."""

    def __init__(self, folder, name="test CA", days=2):
        self.folder = folder
        os.makedirs(folder, exist_ok=True)
        signed = ["-x509", "-days", str(days), "-subj", f"/CN={name}", "-out", "ca.crt"]
        self._openssl(*self._new("ca"), *signed, "-addext", CA_USAGE)

    def _openssl(self, *arguments):
        subprocess.run(["openssl", *arguments], cwd=self.folder, check=True, capture_output=True)

    @staticmethod
    def _new(name):
        curve = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1"]
        return ["req", *curve, "-nodes", "-keyout", f"{name}.key"]

    def path(self, name):
        return os.path.join(self.folder, name)

    def sign(self, name="node", names=None, usage=None, days=2, issuer="ca"):
        """<name>.crt, with the chain below the authority, and <name>.key; the tls section that
        uses them. A negative number of days: it has expired."""
        lines = ["subjectAltName=" + ",".join(names or NAMES)]
        lines += [f"extendedKeyUsage={usage}"] if usage else []
        self._issue(name, lines, days, issuer)
        if issuer != "ca":
            with open(self.path(f"{name}.crt"), "a", encoding="ascii") as chain:
                chain.write(read(self.path(f"{issuer}.crt")))
        return {
            "cert": self.path(f"{name}.crt"),
            "key": self.path(f"{name}.key"),
            "ca": self.path("ca.crt"),
        }

    def sign_authority(self, name):
        """An intermediate CA, as issuer of sign(). Returns the path of its certificate."""
        self._issue(name, ["basicConstraints=critical,CA:TRUE", CA_USAGE], 2, "ca")
        return self.path(f"{name}.crt")

    def _issue(self, name, extensions, days, issuer):
        with open(self.path("extensions"), "w", encoding="ascii") as file:
            file.write("\n".join(extensions))
        self._openssl(*self._new(name), "-subj", f"/CN={name}", "-out", f"{name}.csr")
        signing = ["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key", "-CAcreateserial"]
        request = ["-req", "-in", f"{name}.csr", "-days", str(days), "-out", f"{name}.crt"]
        self._openssl("x509", *request, *signing, "-extfile", "extensions")


def paste_recipe(folder):
    """The files that docs/operations/install.md makes, as printed there; the tls section that uses them."""
    recipe = "\n".join(blocks("Certificates", "operations/install.md")[0])
    subprocess.run(["bash", "-ec", recipe], cwd=folder, check=True, capture_output=True)
    names = {"cert": "server.crt", "key": "server.key", "ca": "ca.crt"}
    return {setting: os.path.join(folder, name) for setting, name in names.items()}


def unpack_release(folder):
    """Puts the programs where the tarball would: the manual runs insi-<version>/bin/insid."""
    version = subprocess.check_output([binaries.INSID, "--version"], text=True).split()[1]
    os.mkdir(f"{folder}/insi-{version}")
    os.symlink(binaries.BUILD, f"{folder}/insi-{version}/bin")


def read(path):
    with open(path, encoding="ascii") as file:
        return file.read()
