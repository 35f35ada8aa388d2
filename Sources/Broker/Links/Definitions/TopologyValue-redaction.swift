package import Topology

extension TopologyValue {
    /// The value of a shovel, an upstream or an upstream set without the credentials in its URIs.
    ///
    /// A URI that does not parse is replaced completely, because any part of it might be a password.
    package var redactingURIs: TopologyValue {
        switch self {
        case .list(let values): return .list(values.map(\.redactingURIs))
        case .table(let table):
            let fields = table.fields.map { field in
                let isURI = ["src-uri", "dest-uri", "uri"].contains(field.name)
                return (field.name, isURI ? field.value.redactedURI : field.value.redactingURIs)
            }
            return .table(TopologyArguments(fields))
        default: return self
        }
    }

    private var redactedURI: TopologyValue {
        if case .list(let values) = self { return .list(values.map(\.redactedURI)) }
        guard case .string(let text) = self, let uri = try? LinkURI(parsing: text) else {
            return .string("(invalid URI)")
        }
        return .string(uri.redacted)
    }
}
