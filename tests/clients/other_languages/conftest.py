import pytest

from .shops import Laravel, Rails, Shop


@pytest.fixture
def plain(shared, shared_cluster, tmp_path):
    with Shop(shared_cluster, tmp_path) as made:
        yield made


@pytest.fixture(params=[Rails, Laravel])
def framework(request):
    return request.param


@pytest.fixture
def shop(framework, shared, shared_cluster, tmp_path):
    """An application that has not started."""
    with framework(shared_cluster, tmp_path) as made:
        yield made


@pytest.fixture
def working(shop):
    """An application that works on its default queue."""
    shop.serve()
    shop.work()
    return shop
