"""An archive continues through the upgrade."""

from functools import partial

import pytest
from upgrading import Upgrade

from harness import archive_trial


@pytest.mark.long
@pytest.mark.timeout(600)
def test_all_points_are_true_after_drawn_faults_and_an_upgrade(make_cluster, tmp_path):
    upgrade = Upgrade(archive_trial.make_three(make_cluster, tmp_path))
    installs = [partial(upgrade.install, node) for node in upgrade.nodes]
    archive_trial.Trial(upgrade.cluster, tmp_path).run(4, installs)
    upgrade.wait_level()
