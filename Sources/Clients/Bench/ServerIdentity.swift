package import AMQP
package import AMQPClient
import Primitives

/// A broker's product, version and build type, from its server properties.
package struct ServerIdentity: Sendable {
    /// The product and its version.
    package var name: String
    /// Warren's build type, as the name of a `BuildKind`. Nil for other brokers and for older releases.
    package var build: String?

    package init(name: String = "", build: String? = nil) {
        self.name = name
        self.build = build
    }

    package init(_ properties: FieldTable) {
        let product = properties["product"]?.text
        // Warren's `version` is the RabbitMQ version that it is compatible with, not its own.
        let version = properties[product == "Warren" ? "warren_version" : "version"]?.text
        name = [product, version].compactMap(\.self).joined(separator: " ")
        build = properties["build"]?.text
    }

    package var isRabbitMQ: Bool { name.hasPrefix("RabbitMQ") }

    package var text: String { build.map { "\(name) (\($0) build)" } ?? name }

    package var isSlowBuild: Bool { [.demo, .debug].contains(build.flatMap(BuildKind.init)) }

    /// A sentence about Warren's build type, and how to make a faster build.
    package var buildRemark: String? { build.flatMap(BuildKind.init)?.remark() }

    /// `buildRemark`, followed by a remark on the load generator's own build unless that is fully optimized.
    var benchmarkRemarks: [String] {
        let toolBuild = BuildKind.current
        let generatorRemark =
            build == toolBuild.rawValue
            ? "The load generator is a \(toolBuild) build." : toolBuild.remark(on: "The load generator")
        return [buildRemark, toolBuild == .full ? nil : generatorRemark].compactMap(\.self)
    }
}

extension ServerIdentity {
    /// Reads a server's identity from an AMQP connection.
    ///
    /// - Throws: `setupFailed`.
    package static func ask(_ address: ClientSettings) async throws -> ServerIdentity {
        try await QueueSet.perform("connect", at: [address]) { channel in
            await channel.connection.onLoop { ServerIdentity($0.serverProperties) }
        }
    }
}
