"""The certificates of insid --new-cluster and --renew-certs, at a real node, with the default checks
of six clients (`make test-production`)."""

import os
import subprocess
import sys

import pytest

from harness import binaries

SOURCES = {
    "get.py": """import ssl, sys, urllib.request
context = ssl.create_default_context(cafile="ca.crt")
assert context.verify_flags & ssl.VERIFY_X509_STRICT
print(urllib.request.urlopen(sys.argv[1], context=context).read())""",
    "get.mjs": "console.log(await (await fetch(process.argv[2])).text())",
    "get.go": """package main
import ("io"; "net/http"; "os")
func main() {
    response, err := http.Get(os.Args[1])
    if err != nil { panic(err) }
    io.Copy(os.Stdout, response.Body)
}""",
    "Get.java": """class Get { public static void main(String[] args) throws Exception {
    java.net.URI.create(args[0]).toURL().openStream().transferTo(System.out);
} }""",
}
# Each trusts the CA in its usual way, and prints the response from $URL.
CLIENTS = {
    "curl": "curl -sS --cacert ca.crt $URL",
    "Python": f"{sys.executable} get.py $URL",
    "Node.js": "NODE_EXTRA_CA_CERTS=ca.crt node get.mjs $URL",
    "Go": "SSL_CERT_FILE=ca.crt go run get.go $URL",
    "Java": """rm -f trusted
        keytool -importcert -noprompt -file ca.crt -keystore trusted -storepass secret
        java -Djavax.net.ssl.trustStore=trusted -Djavax.net.ssl.trustStorePassword=secret \\
            Get.java $URL""",
    "Chromium": """export HOME=$PWD; mkdir -p .pki/nssdb
        certutil -d sql:.pki/nssdb -A -t C,, -n insi -i ca.crt
        chromium --headless=new --no-sandbox --disable-gpu --disable-background-networking \\
            --disable-component-update --no-proxy-server --dump-dom $URL""",
}


@pytest.mark.timeout(600)
@pytest.mark.parametrize("client", CLIENTS)
def test_a_client_accepts_the_certificates_for_their_names_only(client, make_cluster, tmp_path):
    def insid(*arguments):
        subprocess.run([binaries.INSID, *arguments], cwd=tmp_path, check=True)

    def start(folder):
        for name, text in SOURCES.items():
            (folder / name).write_text(text)
        files = {"cert": "server.crt", "key": "server.key", "ca": "ca.crt"}
        cluster = make_cluster(tls={setting: str(folder / name) for setting, name in files.items()})
        return folder, cluster.start().nodes[0]

    def accepts(folder, node, host):
        url = f"https://{host}:{node.http_port}/db/api/v1/openapi.json"
        run = subprocess.run(
            ["sh", "-ec", CLIENTS[client]],
            cwd=folder,
            env=os.environ | {"URL": url, "no_proxy": "*", "NO_PROXY": "*"},
            capture_output=True,
            text=True,
            check=False,
        )
        print(run.stderr[-2000:])
        return '"openapi"' in run.stdout

    insid("--new-cluster", "numbered", "--hosts", "127.0.0.1")
    numbered = start(tmp_path / "numbered/127.0.0.1")
    assert accepts(*numbered, "127.0.0.1") and not accepts(*numbered, "localhost")

    insid("--new-cluster", "named", "--hosts", "localhost", "--names", "127.0.0.1")
    insid("--renew-certs", "named")
    assert accepts(*start(tmp_path / "named/localhost"), "localhost")
