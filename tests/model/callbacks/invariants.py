"""What the result of a push may say, given what the callbacks have really loaded. Deviations may be *excused*."""

from tests.model.callbacks.limits import find_limit_of_failure


def check_result(push, result, host, excused):
    """Check what a `PushResult` says about one worker."""
    running = _callback_names(result.running, host)
    failed = _callback_names(result.failed, host)
    owed = {name for worker, name in push.interrupted if worker == host.name}
    assert (running - owed) | failed <= host.loaders.keys()
    for name, loader in host.loaders.items():
        case = _describe(push, host, loader)
        if name in running | failed:
            assert push.watched_values(host, loader), f"running or failed for unwatched keys: {case}"
        if name in running - owed:
            assert loader.running, f"running without a call: {case}"
        if name in failed:
            _check_failure(push, host, loader, excused)
        if host.name in result.applied and name not in running:
            _check_loaded(push, host, loader)


def check_command(push, exit_code, report, hosts):
    """Check the exit code and the JSON of a `push` command, during which all calls have ended."""
    has_raised = False
    for host in hosts:
        for loader in host.loaders.values():
            if exit_code == 0 and host.name in report["applied"]:
                _check_loaded(push, host, loader)
            values = push.watched_values(host, loader)
            has_raised |= any(call.raises and _has_any(call, values) for call in loader.calls)
    if exit_code == 0:
        assert not report.get("running"), f"the command has not waited: {push}"
        assert not report["failed"], f"the command has passed a failure: {push}"
    else:
        assert has_raised or report["stronger"], f"the command has failed without a cause: {push}"


def _check_loaded(push, host, loader):
    case = _describe(push, host, loader)
    for key in sorted(push.owed_keys(host).intersection(loader.keys)):
        assert loader.loaded.get(key) == host.values[key], f"applied, but not loaded: {case}"
        if loader.running:
            assert loader.running.values[key] == host.values[key], f"applied, but another value is loading: {case}"


def _check_failure(push, host, loader, excused):
    case, call = _describe(push, host, loader), loader.last_ended
    assert call, f"failed, but no call has ended: {case}"
    assert call.raises, f"failed, but the last call has returned: {case}"
    assert call not in push.retried_calls, f"a retry is blamed for an earlier failure: {case}"
    if find_limit_of_failure(push, host, loader) not in excused:
        assert _has_any(call, push.watched_values(host, loader)), f"failed for another value: {case}"


def _has_any(call, values):
    return any(call.values[key] == value for key, value in values.items())


def _callback_names(calls, host):
    """Return the names from messages such as `callback load_model raised LoadError`."""
    return {call.message.split()[1] for call in calls if call.worker == host.name}


def _describe(push, host, loader):
    return f"{loader.name} on {host.name}, for {push}"
