"""Clients that generators make from /openapi.json, with their default settings, compile and work.
`make test-generated` runs this file. It fetches the generators, and what their clients need."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from harness.client import BASE, expect

HERE = Path(__file__).parent
OAPI_CODEGEN = "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0"
OPENAPI_GENERATOR = "org.openapitools:openapi-generator-cli:7.27.0"
PRINTED = "one\ntwo true\n404\n"

pytestmark = pytest.mark.timeout(1200)


@pytest.fixture
def run(shared, api, token, tmp_path):
    """Runs a command in a folder that has openapi.json, and returns its stdout."""
    (tmp_path / "openapi.json").write_bytes(expect(api.get_path("/openapi.json"), 200).body)
    node = {"INSI_URL": f"http://127.0.0.1:{shared.http_port}{BASE}", "INSI_API_KEY": token}

    def call(line):
        done = subprocess.run(
            line.split(),
            cwd=tmp_path,
            env=os.environ | node,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stdout[-5000:] + done.stderr[-5000:]
        return done.stdout

    return call


def test_go_of_oapi_codegen(run, tmp_path):
    shutil.copy(HERE / "main.go", tmp_path)
    run(f"go run {OAPI_CODEGEN} -generate types,client -package main -o api.go openapi.json")
    run("go mod init generated")
    run("go mod tidy")
    assert run("go run .") == PRINTED


def test_java_of_openapi_generator(run, tmp_path):
    shutil.copy(HERE / "Main.java", tmp_path)
    run(f"mvn -q -B dependency:copy -Dartifact={OPENAPI_GENERATOR} -DoutputDirectory=.")
    (generator,) = tmp_path.glob("*.jar")
    run(f"java -jar {generator.name} generate -i openapi.json -g java --library native")
    run("mvn -q -B compile dependency:build-classpath -Dmdep.outputFile=classpath")
    libraries = (tmp_path / "classpath").read_text()
    assert run(f"java -cp target/classes:{libraries} Main.java") == PRINTED
