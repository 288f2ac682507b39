"""Clients that generators make from /openapi.json, with their default settings, compile and work.
`make test-generated` runs this file. It fetches the generators, and what their clients need."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

from harness.client import BASE, expect

HERE = Path(__file__).parent
OAPI_CODEGEN = "github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0"
OPENAPI_GENERATOR = "org.openapitools:openapi-generator-cli:7.27.0"
PRINTED = "one 0\ntwo 5\nthree 1\n404\n"  # by Java and Rust

pytestmark = pytest.mark.timeout(1200)


@pytest.fixture
def run(shared, api, token, tmp_path):
    """Runs a command in a folder that has openapi.json, and returns its stdout."""
    document = expect(api.get_path("/openapi.json"), 200).json
    # For the client, this field comes from a later release.
    del document["components"]["schemas"]["QueueLength"]["properties"]["delayed"]
    document["components"]["schemas"]["QueueLength"]["required"].remove("delayed")
    (tmp_path / "openapi.json").write_text(json.dumps(document))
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
    assert run("go run .") == "one\ntwo true\n404\n"


@pytest.fixture
def generate(run, api, tmp_path):
    """Runs openapi-generator. Afterwards, the program must have left a consumer group its topics."""
    expect(api.post("/queue/new", {"key": "mailer", "topics": ["orders.*"]}), 200)
    api.close()  # the node would close the idle connection; the next call opens one
    run(f"mvn -q -B dependency:copy -Dartifact={OPENAPI_GENERATOR} -DoutputDirectory=.")
    (generator,) = tmp_path.glob("*.jar")
    yield lambda options: run(f"java -jar {generator.name} generate -i openapi.json {options}")
    (group,) = expect(api.get_path("/queue/list?prefix=mailer"), 200).json["data"]
    assert group["paused"] and group["topics"] == ["orders.*"]


@pytest.mark.parametrize(
    "options, library",
    [("", "okhttp-gson"), ("--library native", "native")],
    ids=["default", "native"],
)
def test_java_of_openapi_generator(run, generate, tmp_path, options, library):
    generate(f"-g java {options}")
    run("mvn -q -B compile dependency:build-classpath -Dmdep.outputFile=classpath")
    classes = "target/classes:" + (tmp_path / "classpath").read_text()
    run(f"javac -d target/classes -cp {classes} {HERE}/Main.java {HERE}/{library}/Connection.java")
    assert run(f"java -ea -cp {classes} Main") == PRINTED


def test_rust_of_openapi_generator(run, generate, tmp_path):
    generate("-g rust")
    shutil.copy(HERE / "main.rs", tmp_path / "src")
    run("cargo add --quiet tokio --features macros,rt")
    assert run("cargo run --quiet --config profile.dev.debug=false") == PRINTED
