/// What to use instead of the subcommands that `RabbitMQTool` does not support.
enum RabbitMQEquivalents {
    static func advice(for subcommand: String, of tool: String) -> String {
        if tool == "rabbitmq-plugins" {
            return "It supports enable, disable, set, list and is_enabled, with the names of plugins."
        }
        if let command = commands[subcommand] { return "Use 'warren \(command)' instead." }
        return switch subcommand {
        case "stop", "shutdown": "Send SIGTERM to stop the node, or use 'warren drain' instead."
        case "reset", "force_reset":
            "Send SIGTERM to stop the node, or use 'warren drain'. \(clusteringAdvice)"
        case "listeners": "GET /api/overview lists the listeners, and 'warren check ports' checks them."
        case "await_online_nodes": "Use 'warren cluster join NODE', which waits until that node is up."
        case "join_cluster": clusteringAdvice
        case "set_parameter": "Use 'warren shovel create' or 'warren federation set' instead."
        default: "It has no direct equivalent. See 'warren --help' and the HTTP API."
        }
    }

    private static let clusteringAdvice =
        "To form a cluster, give each new node the list of all nodes: cluster_formation.classic_config.nodes.1 = NODE, "
        + "and so on."

    private static let commands: [String: String] = [
        "status": "status",
        "report": "status",
        "cluster_status": "cluster status",
        "observer": "top",
        "alarms": "check alarms",
        "check_port_listener": "check ports",
        "check_port_connectivity": "check ports",
        "environment": "config check",
        "version": "--version",
        "server_version": "--version",
        "list_queues": "queue list",
        "purge_queue": "queue purge",
        "delete_queue": "queue delete",
        "peek": "queue peek",
        "quorum_status": "queue show",
        "stream_status": "queue show",
        "add_member": "queue add-member",
        "add_replica": "queue add-member",
        "delete_member": "queue remove-member",
        "delete_replica": "queue remove-member",
        "grow": "queue grow",
        "shrink": "queue shrink",
        "rebalance": "queue rebalance",
        "post_upgrade": "queue rebalance",
        "list_exchanges": "exchange list",
        "list_bindings": "binding list",
        "list_connections": "connection list",
        "list_channels": "connection channels",
        "list_consumers": "connection consumers",
        "close_connection": "connection close",
        "close_all_connections": "connection close",
        "list_mqtt_connections": "mqtt clients",
        "list_users": "user list",
        "add_user": "user add",
        "delete_user": "user delete",
        "change_password": "user change-password",
        "set_user_tags": "user set-tags",
        "authenticate_user": "user test",
        "list_permissions": "permission list",
        "list_user_permissions": "permission list",
        "set_permissions": "permission set",
        "clear_permissions": "permission delete",
        "list_topic_permissions": "permission list-topic",
        "set_topic_permissions": "permission set-topic",
        "clear_topic_permissions": "permission delete-topic",
        "list_vhosts": "vhost list",
        "add_vhost": "vhost add",
        "delete_vhost": "vhost delete",
        "set_vhost_limits": "limit set vhost",
        "set_user_limits": "limit set user",
        "list_policies": "policy list",
        "set_policy": "policy set",
        "set_operator_policy": "policy set --operator",
        "clear_policy": "policy delete",
        "export_definitions": "definitions export",
        "import_definitions": "definitions import",
        "forget_cluster_node": "cluster forget",
        "shovel_status": "shovel list",
        "restart_shovel": "shovel restart",
        "delete_shovel": "shovel delete",
        "federation_status": "federation status",
    ]
}
