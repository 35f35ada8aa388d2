"""What begins once all nodes know it, as RabbitMQ's tools ask for it."""


def test_all_features_are_enabled_where_all_nodes_are_of_one_release(management):
    api = management()
    flags = api.wait(lambda: [flag for flag in api.get("feature-flags") if flag["state"] == "enabled"])
    assert flags == api.get("feature-flags") and "cluster_membership" in {flag["name"] for flag in flags}
    for flag in flags:
        assert flag["desc"] and flag["stability"] == "stable"
        assert api.put(f"feature-flags/{flag['name']}/enable", {"name": flag["name"]}) == 204
    assert api.put("feature-flags/unheard-of/enable", {}) == 404
