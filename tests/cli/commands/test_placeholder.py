"""The commands that need a real broker show a deployment with no pod online."""

import subprocess

from tests.support.waiting import wait_until


def start_pod(workers, name):
    live = workers.start(name, TARS_SETTINGS_DEPLOYMENT="web")
    workers.wait_for(f"web~{name}")
    return live


def test_doctor_names_a_deployment_whose_pods_have_crashed(ann, workers):
    start_pod(workers, "a").__exit__(ValueError, ValueError(), None)
    wait_until(lambda: "0 online" in ann.run("status").output)
    assert "stt-worker@web (no pod online): its last pods have crashed" in ann.type("doctor", exit_code=3)


def test_watch_reports_each_time_that_the_last_pod_leaves(ann, workers):
    with ann.start("watch", stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as watch:
        try:
            assert "Waiting for changes" in watch.stdout.readline()
            for name in "ab":
                pod = start_pod(workers, name)
                assert any(f"web~{name}" in line for line in watch.stdout)
                pod.close()
                assert any("stt-worker@web (no pod online)" in line for line in watch.stdout)
        finally:
            watch.kill()
