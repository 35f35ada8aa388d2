import AMQP
package import AMQPClient
package import NIOCore

/// What a broker says about itself in its server properties.
package struct ServerIdentity: Sendable {
    /// The product and its version.
    package var name: String
    /// Warren's kind of build: `full`, `quick` or `debug`. Nil for other brokers and for older releases.
    package var build: String?

    package init(name: String = "", build: String? = nil) {
        self.name = name
        self.build = build
    }

    init(_ properties: FieldTable) {
        let product = properties["product"]?.text
        // Warren's `version` is the RabbitMQ version that it is compatible with, not its own.
        let version = properties[product == "Warren" ? "warren_version" : "version"]?.text
        name = [product, version].compactMap(\.self).joined(separator: " ")
        build = properties["build"]?.text
    }

    package var isRabbitMQ: Bool { name.hasPrefix("RabbitMQ") }

    /// The name with the kind of build, such as `Warren 0.2.0 (quick build)`.
    package var text: String { build.map { "\(name) (\($0) build)" } ?? name }
}

extension ServerIdentity {
    /// Reads a server's identity from an AMQP connection.
    ///
    /// - Throws: `setupFailed`.
    package static func ask(_ address: ClientSettings, on eventLoop: any EventLoop) async throws -> ServerIdentity {
        do {
            let connection = try await AMQPConnection.connect(address.named("identify"), on: eventLoop)
            let server = await connection.onLoop { ServerIdentity($0.serverProperties) }
            await connection.close()
            return server
        } catch {
            throw BenchError.setupFailed("cannot connect to \(address): \(error)")
        }
    }
}
