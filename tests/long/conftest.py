"""Show the values of failed assertions in shared checks."""

import pytest

pytest.register_assert_rewrite("tests.long.broker_checks")
