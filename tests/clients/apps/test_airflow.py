"""Airflow with the Celery executor."""

DAG = """
import time
from pathlib import Path

from airflow.sdk import dag, task


@task
def square(number):
    with (Path.home() / "runs").open("a") as runs:
        print(number, file=runs)
    while not (Path.home() / "killed").exists():
        time.sleep(0.1)
    return number * number


@task
def total(squares):
    (Path.home() / "total").write_text(str(sum(squares)))


@dag(is_paused_upon_creation=False)
def squares():
    total([square(number) for number in range(5)])


squares()
"""


def test_a_dag_finishes_while_a_node_is_killed(site):
    (site.folder / "dags").mkdir()
    (site.folder / "dags/squares.py").write_text(DAG)
    site.variables |= {
        "AIRFLOW_HOME": str(site.folder),
        "AIRFLOW__API__BASE_URL": site.url,
        "AIRFLOW__CORE__LOAD_EXAMPLES": "false",
        "AIRFLOW__CORE__SIMPLE_AUTH_MANAGER_ALL_ADMINS": "true",
        "AIRFLOW__DATABASE__SQL_ALCHEMY_CONN": f"sqlite:///{site.folder}/airflow.db?timeout=60",
        "AIRFLOW__WORKERS__EXECUTION_API_TIMEOUT": "120",  # its API server starts slowly
    }
    site.run("airflow", "db", "migrate")
    site.run("airflow", "dags", "reserialize")
    host, port = site.address.split(":")
    site.start("airflow", "api-server", "--host", host, "--port", port)
    site.start("airflow", "scheduler", "--skip-serve-logs")
    site.start("airflow", "celery", "worker", "--skip-serve-logs", "--concurrency", "2")
    token = site.wait(lambda: site.request("GET", "/auth/token").json(), "the API serves")
    site.browser.headers["Authorization"] = f"Bearer {token['access_token']}"

    runs = "/api/v2/dags/squares/dagRuns"
    site.request("POST", runs, json={"dag_run_id": "one", "logical_date": None})
    site.wait((site.folder / "runs").exists, "a task runs")
    site.leader.kill()
    (site.folder / "killed").touch()

    site.wait(lambda: site.request("GET", f"{runs}/one").json()["end_date"], "the run ends")
    tasks = site.request("GET", f"{runs}/one/taskInstances").json()["task_instances"]
    assert [(task["state"], task["try_number"]) for task in tasks] == [("success", 1)] * 6
    assert sorted((site.folder / "runs").read_text().split()) == list("01234")
    assert (site.folder / "total").read_text() == "30"
    assert len(site.cached("celery-task-meta-")) == 6
