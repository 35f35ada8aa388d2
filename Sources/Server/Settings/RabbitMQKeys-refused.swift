extension RabbitMQKeys {
    /// Keys of unsupported features that a deployment may rely on. They prevent the node from starting.
    static let refusals: [RabbitMQKeys] = [
        // MARK: Logins
        refused(
            "use management.oauth_enabled, as in RabbitMQ 4", unless: "false", keys: ["management.enable_uaa"]),
        refused(
            "the metrics listeners have no login; scrape the management port, which has one", unless: "false",
            keys: ["prometheus.authentication.enabled"]),

        // MARK: Objects created at startup
        refused(
            "create users with 'warren user add', or in the definitions file that load_definitions names",
            keys: ["default_users.*"]),
        refused("set limits for each virtual host with 'warren limit set'", keys: ["default_limits.*"]),
        refused("set operator policies with 'warren policy set --operator'", keys: ["default_policies.*"]),

        // MARK: Clients
        refused("message interceptors are not supported", keys: ["message_interceptors.*"]),

        refused(
            "CA certificates are read only from the file in ssl_options.cacertfile", keys: ["ssl_options.cacerts.*"]),

        // MARK: Management
        refused("the management API is always served at /", unless: "", "/", keys: ["management.path_prefix"]),
        refused(
            "administrators cannot be restricted", unless: "false",
            keys: ["management.restrictions.*"]),
    ]
}
