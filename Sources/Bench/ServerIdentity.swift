import AMQP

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
        name = [properties["product"]?.text, properties["version"]?.text].compactMap(\.self).joined(separator: " ")
        build = properties["build"]?.text
    }

    /// The name with the kind of build, such as `Warren 4.3.0 (quick build)`.
    var text: String { build.map { "\(name) (\($0) build)" } ?? name }
}
