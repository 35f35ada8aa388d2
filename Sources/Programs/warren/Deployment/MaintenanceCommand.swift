/// The subcommands of RabbitMQ's tools with which hooks and operators maintain a cluster.
enum MaintenanceCommand {
    /// Returns the arguments of the `warren` command that does the same; nil if there is none.
    static func arguments(for words: [String], vhost: String, timeout: (_ usual: Int) throws -> Int) rethrows
        -> [String]?
    {
        let rest = Array(words.dropFirst())
        guard !rest.prefix(2).contains(where: { $0.hasPrefix("-") }) else { return nil }
        let member = rest + ["--vhost=\(vhost)"]
        // Start hooks run the commands with `--no-wait`, and waiting there would keep a pod unready.
        return switch (words.first, rest.count) {
        case ("await_online_quorum_plus_one", 0):
            ["await-online-quorum-plus-one", "--before-stop", "--timeout=\(try timeout(120))"]
        case ("drain", 0), ("stop_app", 0): ["drain", "--request-timeout=\(try timeout(600))"]
        case ("revive", 0), ("start_app", 0): ["revive", "--request-timeout=\(try timeout(600))"]
        case ("post_upgrade", 0): ["queue", "rebalance", "--no-wait"]
        case ("rebalance", 1) where ["all", "quorum", "stream"].contains(rest[0]): ["queue", "rebalance", "--no-wait"]
        case ("grow", 2...): ["queue", "grow", rest[0], "--strategy=\(rest[1])", "--no-wait"] + rest.dropFirst(2)
        case ("shrink", 1): ["queue", "shrink", rest[0]]
        case ("add_member", 2), ("add_replica", 2): ["queue", "add-member"] + member
        case ("delete_member", 2), ("delete_replica", 2): ["queue", "remove-member"] + member
        case ("quorum_status", 1), ("stream_status", 1): ["queue", "show"] + member
        case ("forget_cluster_node", 1): ["cluster", "forget", rest[0]]
        default: nil
        }
    }

    /// Why a subcommand has nothing to do in Warren; nil for any other.
    static func reasonToSkip(_ subcommand: String) -> String? {
        switch subcommand {
        case "enable_feature_flag": "The cluster enables a feature by itself when all nodes support it."
        case "force_boot": "Nodes can start in any order, and serve once a majority is running."
        default: nil
        }
    }
}
