import AMQP

extension ClientHandshake {
    init(settings: ClientSettings) {
        var options = Options()
        options.product = "Warren client"
        options.connectionName = settings.name
        options.capabilities = ["per_consumer_qos"]
        options.user = settings.user
        options.password = settings.password
        options.virtualHost = settings.virtualHost
        options.frameMax = settings.frameMax
        options.heartbeatSeconds = settings.heartbeat
        self.init(options)
    }
}
