package import AMQPClient

extension ClientSettings {
    /// Returns these settings with a connection name, which the broker's management API shows.
    package func named(_ name: String, connectTimeoutMilliseconds: Int64 = 5_000) -> ClientSettings {
        var settings = self
        settings.name = name
        settings.connectTimeoutMilliseconds = connectTimeoutMilliseconds
        return settings
    }
}
