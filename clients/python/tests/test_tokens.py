"""Short-lived tokens, and several topics in one stream."""

from datetime import UTC, datetime, timedelta

import pytest

import insi


def test_a_token_follows_several_topics_in_one_stream(db):
    visit = db.create_token(timedelta(hours=1), topics=["a", "b/*"])
    assert visit.expires_at > datetime.now(UTC) and visit.token not in repr(visit)
    with insi.connect(token=visit.token) as page, page.subscribe(("b/1", "*")) as events:
        for topic in ("b/1", "c", "a"):
            db.publish(topic, 1)
        assert [next(events).topic, next(events).topic] == ["b/1", "a"]
        with pytest.raises(insi.Forbidden):
            page.get("a")


def test_a_mistake_never_makes_a_wider_token(db):
    for topics in ("user/7", None):
        with pytest.raises(TypeError):
            db.create_token(60, topics=topics)
    for options in ({"topics": []}, {"rights": []}, {"prefix": ""}, {"prefix": None}):
        with pytest.raises(insi.BadRequest):
            db.create_token(60, **options)
