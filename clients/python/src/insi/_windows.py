"""Two rate limits on one key would share a count, so neither would hold."""

from collections import OrderedDict

_KEYS = 1000
_WINDOWS_A_KEY = 8

type _Window = tuple[int, float]  # limit and per


class Windows:
    """The windows of a client's last keys. Threads that race can only make it forget one."""

    def __init__(self) -> None:
        self._by_key: OrderedDict[tuple[str, str], list[_Window]] = OrderedDict()

    def check(self, call: str, key: str, limit: int, per: float) -> None:
        """Refuses a return to an earlier window. A change of only `limit` or `per` is no other one.

        The refused window counts as the present one, so a plan that changes back fails only once.
        """
        *earlier, last = self._by_key.pop((call, key), [(limit, per)])
        is_other = limit != last[0] and per != last[1]
        if is_other:
            earlier.append(last)
        self._by_key[call, key] = [*earlier, (limit, per)][-_WINDOWS_A_KEY:]
        if len(self._by_key) > _KEYS:
            self._by_key.popitem(last=False)
        if is_other and (limit, per) in earlier:
            raise ValueError(f"two rate limits share the key {key!r}; give each its own key")
