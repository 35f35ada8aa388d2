"""Static shovels, which are defined in the configuration."""
import os
import subprocess

import pytest

from peers import WarrenCluster
from shovels import bodies, numbered
from single import BINARY
from waiting import wait_for

ADVANCED_CONFIG = """[{rabbitmq_shovel, [{shovels, [
  {current, [
    {source, [{protocol, amqp091}, {uris, ["amqp://"]}, {queue, <<>>}, {prefetch_count, 10},
      {declarations, [
        {'exchange.declare', [{exchange, <<"events">>}, {type, <<"fanout">>}, durable]},
        {'queue.declare', [{arguments, [{<<"x-message-ttl">>, long, 600000}]}]},
        {'queue.bind', [{exchange, <<"events">>}, {queue, <<>>}]}]}]},
    {destination, [{uris, ["amqp://guest:guest@"]}, {add_forward_headers, true},
      {declarations, [{'queue.declare', [{queue, <<"middle">>}, durable]}]},
      {publish_properties, [{priority, 3}]},
      {publish_fields, [{exchange, <<>>}, {routing_key, <<"middle">>}]}]},
    {ack_mode, on_confirm}, {reconnect_delay, 0.5}]},
  {former, [
    {sources, [{broker, "amqp://"}]}, {queue, <<"middle">>}, {reconnect_delay, 1},
    {destinations, [{brokers, ["amqp://"]}, {declarations, [{'queue.declare', [{queue, <<"end">>}, durable]}]}]},
    {publish_fields, [{exchange, <<>>}, {routing_key, <<"end">>}]}]},
  {broken, [{source, [{uris, ["amqp://user:s3cret@"]}]}]}]}]}]."""


def shovel_settings(name, **values):
    values = {"src_uri": "amqp://", "dest_uri": "amqp://", **values}
    return [f"shovel.static.{name}.{key.replace('_', '-')}={value}" for key, value in values.items()]


def shovel_states(broker):
    return {shovel["name"]: (shovel["type"], shovel["state"]) for shovel in broker.get("shovels")}


def await_states(broker, **expected):
    expected_states = {name: ("static", state) for name, state in expected.items()}
    wait_for(lambda: shovel_states(broker) == expected_states, describe=lambda: shovel_states(broker))


def restart(node, *settings):
    """Starts a node again with other static shovels."""
    node.kill()
    options = [option for option in node.command[3::2] if not option.startswith("shovel.")]
    node.command[2:] = [part for setting in (*options, *settings) for part in ("--set", setting)]
    node.start()


def test_the_queue_that_replaces_a_server_named_one_lasts_until_its_shovel_is_removed(tmp_path):
    (tmp_path / "advanced.config").write_text(ADVANCED_CONFIG)
    cluster, path = WarrenCluster(tmp_path), "queues/%2F/shovel%3A%20current"
    node = cluster[0]
    node.environment = {**os.environ, "RABBITMQ_ADVANCED_CONFIG_FILE": str(tmp_path / "advanced.config")}
    with cluster:
        await_states(node, current="running", former="running")
        assert "x-expires" not in node.get(path)["arguments"]
        (tmp_path / "advanced.config").write_text("[].")
        restart(node)
        wait_for(lambda: node.ask("GET", path)[0] == 404)


def test_both_rabbitmq_config_formats_run_and_an_invalid_shovel_is_reported(tmp_path):
    (tmp_path / "advanced.config").write_text(ADVANCED_CONFIG)
    cluster = WarrenCluster(tmp_path)
    node = cluster[0]
    node.environment = {**os.environ, "RABBITMQ_ADVANCED_CONFIG_FILE": str(tmp_path / "advanced.config")}
    with cluster:
        await_states(node, current="running", former="running")
        node.publish("key", numbered(0, 20), exchange="events")
        messages = node.take("end", 20)
        assert [body for _, _, body in messages] == numbered(0, 20)
        assert (messages[0][1].priority, messages[0][1].headers["x-shovelled"][0]["shovel-type"]) == (3, "static")
        (fault,) = node.get("overview")["configuration_faults"]
        assert "shovel.static.broken has no effect: 'dest-uri' is required" in fault["reason"]
        assert node.get("parameters") == node.get("definitions")["parameters"] == []
        assert "s3cret" not in node.log()


def test_static_shovel_follows_configuration_changes(warren_cluster):
    stream = [
        *shovel_settings("copy", src_queue="log", dest_queue="copy"),
        "shovel.static.copy.src-queue-args.x-queue-type=stream",
        "shovel.static.copy.src-consumer-args.x-stream-offset=0"]
    node = warren_cluster(1, *stream)[0]
    await_states(node, copy="running")
    node.publish("log", numbered(0, 5))
    assert bodies(node, "copy", 5) == numbered(0, 5)
    # An invalid setting leaves the shovel and its position unchanged.
    idle = shovel_settings("idle", src_queue="a", dest_queue="b", paused="true")
    restart(node, *stream, "shovel.static.copy.prefetch=many", *idle)
    await_states(node, copy="running", idle="paused")
    node.publish("log", numbered(5, 10))
    assert bodies(node, "copy", 5) == numbered(5, 10)
    restart(node)
    await_states(node)


def test_unset_variable_is_not_treated_as_an_empty_routing_key(tmp_path):
    lines = shovel_settings("one", src_queue="a", dest_exchange="b", dest_exchange_key="$(NO_KEY)")
    (tmp_path / "warren.conf").write_text("\n".join(lines))
    command = [BINARY, "config", "check", "--config", tmp_path / "warren.conf"]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert "NO_KEY" in done.stderr.partition("shovel.static.one has no effect")[2]


def test_commands_show_a_static_shovel_but_refuse_to_change_it(warren_cluster):
    node = warren_cluster(
        1, *shovel_settings("good", src_queue="a", dest_queue="b"), "shovel.statc.bad.src-uri=amqp://")[0]
    await_states(node, good="running")
    assert "have the form shovel.static.NAME.KEY" in node.log()

    def run(verb):
        command = [BINARY, "shovel", verb, "good", "--node", f"127.0.0.1:{node.http}"]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)

    rows = [line.split() for line in run("show").stdout.splitlines()]
    assert all(row in rows for row in (["state", "running"], ["type", "static"], ["src_queue", "a"]))
    for verb in ("pause", "resume", "restart", "delete"):
        done = run(verb)
        assert done.returncode == 1 and "is static: change shovel.static.good.*" in done.stderr


@pytest.mark.long
def test_cluster_runs_one_instance_of_a_static_shovel_until_no_node_configures_it(warren_cluster):
    cluster = warren_cluster(3, *shovel_settings("one", src_exchange="amq.fanout", dest_queue="copy"))
    for node in cluster.nodes:
        await_states(cluster[0], one="running")
        cluster[0].publish("", [node.name.encode()], exchange="amq.fanout")
        assert bodies(cluster[0], "copy", 1) == [node.name.encode()]
        restart(node)
    await_states(cluster[0])
    assert cluster[0].depth("copy") == 0


@pytest.mark.long
def test_a_paused_shovel_gets_its_position_from_a_backup(warren_cluster, tmp_path):
    copy = [*shovel_settings("copy", src_queue="log", dest_queue="copy"),
            "shovel.static.copy.src-queue-args.x-queue-type=stream"]
    paused_settings = [*copy, "shovel.static.copy.paused=true"]
    source, target = warren_cluster(1, *copy)[0], warren_cluster(1, *paused_settings)[0]
    await_states(source, copy="running")
    restart(source, *paused_settings)
    for node, verb in ((source, "backup"), (target, "restore")):
        await_states(node, copy="paused")
        if node is source:
            node.publish("log", numbered(0, 5))
        subprocess.run([BINARY, verb, tmp_path / "backup", "--node", f"127.0.0.1:{node.http}"], timeout=60, check=True)
    restart(target, *copy)
    assert bodies(target, "copy", 5) == numbered(0, 5)
