"""Superset with its caches, its tasks and the results of SQL Lab on INSI."""

import contextlib
import secrets
import sqlite3

LOCAL_SETTINGS = """
PREVENT_UNSAFE_DB_CONNECTIONS = False  # the data is in SQLite
"""


def test_a_cached_chart_and_sql_lab_survive_a_killed_node(site):
    def execute(statement):
        with contextlib.closing(sqlite3.connect(site.folder / "shop.db")) as shop:
            shop.executescript(statement)

    def get(path):
        return site.request("GET", f"/api/v1/{path}").json()

    def post(path, **body):
        return site.request("POST", f"/api/v1/{path}", json=body).json()

    def chart():
        answer = post("chart/data", datasource=table, queries=[{"metrics": ["count"]}])["result"][0]
        return answer["data"][0]["count"], bool(answer["is_cached"])

    def begin_query():
        sql = "SELECT sum(price) AS total FROM orders"
        return post("sqllab/execute/", database_id=database, sql=sql, runAsync=True)["query"]

    def result_of(query):
        path = f"query/{query['queryId']}"
        site.wait(lambda: get(path)["result"]["status"] in ("success", "failed"), "the query ends")
        key = get(path)["result"]["results_key"]
        assert f"flask:results/{key}" in site.cached(), get(path)
        return get(f"sqllab/results/?q=(key:'{key}')")["data"]

    execute("CREATE TABLE orders (price INTEGER); INSERT INTO orders VALUES (3), (4)")
    with (site.folder / "superset_config.py").open("a") as settings:
        settings.write(LOCAL_SETTINGS)
    site.variables |= {"SUPERSET_SECRET_KEY": secrets.token_hex()}
    site.run("superset", "db", "upgrade")
    names = [f"--{field}=admin" for field in ("username", "firstname", "lastname", "password")]
    site.run("superset", "fab", "create-admin", "--email=admin@example.org", *names)
    site.run("superset", "init")
    site.start("gunicorn", "superset.app:create_app()", "--bind", site.address, "--timeout", "0")
    site.start("celery", "--app", "superset.tasks.celery_app:app", "worker", "--concurrency", "1")
    site.wait(lambda: site.request("GET", "/health"), "the site serves")

    login = post("security/login", username="admin", password="admin", provider="db")
    site.browser.headers["Authorization"] = f"Bearer {login['access_token']}"
    site.browser.headers["X-CSRFToken"] = get("security/csrf_token/")["result"]
    uri = f"sqlite:///{site.folder}/shop.db"
    database = post("database/", database_name="shop", sqlalchemy_uri=uri, allow_run_async=True)[
        "id"
    ]
    table = {"type": "table", "id": post("dataset/", database=database, table_name="orders")["id"]}
    assert chart() == (2, False)
    assert result_of(begin_query()) == [{"total": 7}]

    execute("INSERT INTO orders VALUES (5)")
    in_flight = begin_query()
    site.leader.kill()
    assert chart() == (2, True)
    assert result_of(in_flight) == result_of(begin_query()) == [{"total": 12}]
