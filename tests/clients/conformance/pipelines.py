"""The format of /pipeline: the proxy takes one apart into its calls, and puts it together again."""

import dataclasses
import json
import re

from fake_server import Answer
from harness.client import BASE

HEADERS = {
    "idempotency_key": "idempotency-key",
    "slot": "idempotency-slot",
    "ends": "idempotency-ends",
}
BODY = re.compile(r'"body"\s*:\s*')


def calls_of(pipeline):
    """The requests that the calls would be alone. A body keeps its bytes, which the node hashes."""
    text, end, calls = pipeline.body.decode(), 0, []
    for item in pipeline.json["do"]:
        begin = end
        if "body" in item:
            begin = BODY.search(text, end).end()
            end = json.JSONDecoder().raw_decode(text, begin)[1]
        own = {header: item[field] for field, header in HEADERS.items() if field in item}
        call = dataclasses.replace(
            pipeline,
            method="POST" if "body" in item else "GET",
            target=pipeline.path.removesuffix("/pipeline") + item["call"],
            headers=pipeline.headers | own,
            body=text[begin:end].encode(),
            is_alone=False,
        )
        calls.append(call)
    return calls


def with_calls(pipeline, calls):
    """The pipeline with other calls."""
    items = []
    for call in calls:
        item = {"call": call.target.removeprefix(BASE)}
        item |= {
            field: call.headers[name] for field, name in HEADERS.items() if name in call.headers
        }
        body = b',"body":' + call.body if call.body else b""
        items.append(json.dumps(item).encode()[:-1] + body + b"}")
    order = b'"ordered":true,' if pipeline.is_ordered else b""
    body = b'{%s"do":[%s]}' % (order, b",".join(items))
    return dataclasses.replace(pipeline, body=body, calls=calls)


def answers_of(answer):
    """The answers that the calls of a pipeline would have got alone."""
    answers = []
    for result in json.loads(answer.body)["results"]:
        headers = dict(answer.headers)
        if result.get("replayed"):
            headers["idempotency-replayed"] = "true"
        if "retry_after" in result:
            headers["retry-after"] = str(result["retry_after"])
        body = json.dumps(result["body"]).encode() if "body" in result else b""
        answers.append(Answer(result["status"], body, headers))
    return answers


def joined(answers):
    """The answer to a pipeline. A page of a load balancer takes the place of all results."""
    results, headers = [], {"content-type": "application/json"}
    for answer in answers:
        result = {"status": answer.status}
        try:
            result |= {"body": json.loads(answer.body)} if answer.body else {}
        except ValueError:
            return answer
        if "idempotency-replayed" in answer.headers:
            result["replayed"] = True
        if "retry-after" in answer.headers:
            result["retry_after"] = int(answer.headers["retry-after"])
        for name in answer.headers.keys() & {"insi-level", "access-control-allow-origin"}:
            headers[name] = answer.headers[name]
        results.append(result)
    body = json.dumps({"results": results}).encode()
    return Answer(200, body, headers, cut=any(answer.cut for answer in answers))
