"""What `tox -e brokers` runs: the suite's own brokers, or only the one in TEST_BROKER_URL. Arguments go to pytest."""

import os
import subprocess
import sys

import pytest

SUITES = [f"tests/long/{name}.py" for name in ("other_brokers", "high_availability", "cluster", "stock_aedes")]


def main(arguments: list[str]) -> int:
    if os.environ.get("TEST_BROKER_URL"):
        # Long tracebacks show the arguments of functions, and so the URL's password.
        return pytest.main(["-v", "--tb=short", "tests/long/given_broker.py", *arguments])
    command = [sys.executable, "-m", "pytest", "-raP"]
    if exit_code := subprocess.call([*command, *SUITES, "tests/long/qualification.py", *arguments]):
        return exit_code
    # The outages mostly wait, so they run concurrently, but not while failover times are measured.
    return subprocess.call([*command, "-n", "14", "tests/long/bridge_outages.py"])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
