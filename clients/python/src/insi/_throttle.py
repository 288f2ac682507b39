"""A sliding rate limit: places in a semaphore, which nobody renews or releases."""

from . import errors
from ._net.session import Reply, Session
from ._values import Duration, Json, renewable
from ._waiting import wait_in_line


async def throttle(session: Session, key: str, limit: int, per: Duration, wait: float) -> bool:
    async def accept(_: Reply) -> bool:
        return True

    async def let_expire(_late: Json, _taken: Json | None) -> None:
        """A grant that comes too late is wasted, as after a crash."""

    if limit is None or per is None:  # the server would take the defaults of a lock
        raise TypeError("throttle needs limit and per")
    body = {"key": key, "limit": limit, "ttl": renewable("per", per)}
    try:
        return await wait_in_line(session, "/lock/acquire", body, wait, accept, let_expire)
    except (errors.Conflict, errors.LockLost):  # the latter: a grant has expired on its way
        return False
    except errors.BadRequest as error:
        error.args = (str(error).replace("'ttl'", "'per'"),)
        raise
