package import Authentication

/// The settings of the management API that apply to all of its listeners.
package struct ManagementOptions: Hashable, Sendable {
    /// `management.trusted_origins`: the web origins, besides the node's own, that may send modifying requests.
    package var trustedOrigins: [String] = []
    /// `cluster_formation.target_cluster_size_hint`, for the health check of the cluster's size.
    package var targetClusterSize = 1
    /// `management.history_memory`: the memory limit of the metrics history in bytes; 0 disables it.
    package var historyMemory = 64 << 20
    /// False with `management.disable_basic_auth`: the HTTP API then accepts only tokens.
    package var acceptsBasic = true
    /// `management.login_session_timeout`: the minutes after which the console logs its user out.
    package var sessionMinutes: UInt32?
    package var passwordRule = PasswordRule.any
    package var consoleLogin = ConsoleLoginOptions()
    package var metricsHosts = MetricsHosts()
    /// `prometheus.return_per_object_metrics`: whether `/metrics` has the series of `/metrics/per-object`.
    package var hasPerObjectMetrics = false
    /// The configuration faults that the health checks report.
    package var faults = SettingFaults()
    /// The settings in effect, for `warren diagnose`.
    package var settings: [ReportedSetting] = []
}
