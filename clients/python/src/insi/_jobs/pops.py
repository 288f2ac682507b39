"""A worker's pop on the wire."""

from .._net.request import Request, write_request
from .._values import Json


def pop_request(queue: str, lease: float, count: int, wait: float, consumer: str) -> Request:
    body = {"key": queue, "lease": lease, "consumer": consumer}
    if count > 1:  # with a count of 1, the response would have the job twice
        body["count"] = count
    if wait:
        body["wait"] = wait
    request = write_request("/queue/pop", body)
    request.wait = wait
    return request


def popped_items(response: Json) -> list[Json]:
    return response.get("items") or [response]
