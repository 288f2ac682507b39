"""Watchers of keys, as subscriber.py has subscribers of events. Each builds the map that its frames
describe."""

from .client import query
from .subscriber import Stream, Subscriber
from .wait import WAIT_SECONDS


def replay(frames):
    """(index, map) for each frame with an index. Checks the order and the form of the frames."""
    state, last = {}, None
    for frame in frames:
        assert set(frame) <= {"reset", "index", "changes"}, frame
        if frame.get("reset"):
            state, last = {}, None
        for change in frame["changes"]:
            if change.get("deleted"):
                state.pop(change["key"], None)
            else:
                state[change["key"]] = change.get("value")
        if "index" in frame:
            is_position = not frame["changes"] and not frame.get("reset")
            assert last is None or frame["index"] > last or is_position, frames
            last = frame["index"]
            yield last, dict(state)


class _Watched:
    """topic: parameters of the request besides `after`."""

    @staticmethod
    def path(_kind, topic, after=None, token=None):
        given = topic | {"after": after, "token": token}
        return query("/watch", **{name: value for name, value in given.items() if value is not None})

    @property
    def states(self):
        return list(replay(list(self.frames)))

    @property
    def last(self):
        """The index to resume after; None: there is none since the last reset."""
        last = None
        for frame in list(self.frames):
            last = frame.get("index", None if frame.get("reset") else last)
        return last

    @property
    def changes(self):
        """Those of all frames, without the values."""
        return [change["key"] for frame in list(self.frames) for change in frame["changes"]]

    def wait_map(self, wanted, timeout=WAIT_SECONDS):
        """Until this is the map at the last index; returns the index."""

        def arrived():
            return self.states[-1:] and self.states[-1][1] == wanted

        self._wait(arrived, f"{wanted}, after {self.frames[-3:]}", timeout)
        return self.states[-1][0]


class WatchSocket(_Watched, Subscriber):
    pass


class WatchStream(_Watched, Stream):
    pass
