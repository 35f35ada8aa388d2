extension RabbitMQKeys {
    /// What somebody relies on, and what is not there.
    static let refusals: [RabbitMQKeys] = [
        // MARK: Logins
        refused(
            "users are the cluster's own, and there is no other way to log in",
            unless: "internal", "rabbit_auth_backend_internal",
            keys: ["auth_backends.*", "http_dispatch.auth_backends.*"]),
        refused("a client has to say who it is", unless: "none", keys: ["anonymous_login_user"]),
        refused(
            "there are no rules for passwords", unless: "rabbit_credential_validator_accept_everything",
            keys: ["credential_validator.validation_backend"]),
        refused(
            "the console and its API are for users with name and password", unless: "false",
            keys: [
                "management.disable_basic_auth", "management.enable_uaa", "management.oauth_disable_basic_auth",
                "management.oauth_enabled",
            ]),
        refused(
            "whoever reaches the management port can read the metrics", unless: "false",
            keys: ["prometheus.authentication.enabled"]),

        // MARK: What is made when the node starts
        refused(
            "users are made by 'warren user add', or by the definitions that load_definitions names",
            keys: ["default_users.*"]),
        refused("limits are set by 'warren limit set', for each virtual host", keys: ["default_limits.*"]),
        refused("such policies are set by 'warren policy set --operator'", keys: ["default_policies.*"]),
        refused(
            "the nodes are those of cluster_formation.classic_config.nodes", unless: "classic_config", "classic",
            "config", "rabbit_peer_discovery_classic_config", keys: ["cluster_formation.peer_discovery_backend"]),

        // MARK: Clients
        refused(
            "no listener reads the PROXY protocol, so clients behind such a balancer cannot connect", unless: "false",
            keys: ["proxy_protocol"]),
        refused("messages keep the headers that their publisher gave them", keys: ["message_interceptors.*"]),

        refused("authorities are read from a file that ssl_options.cacertfile names", keys: ["ssl_options.cacerts.*"]),

        // MARK: Management
        refused("the management API is served at /", unless: "", "/", keys: ["management.path_prefix"]),
        refused(
            "administrators may always do this", unless: "false",
            keys: ["management.restrictions.*"]),
    ]
}
