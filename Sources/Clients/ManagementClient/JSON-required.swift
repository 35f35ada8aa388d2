package import ManagementFormat

extension JSON {
    /// The answer as the type that the node has encoded.
    package func decoded<Value: Decodable>(as type: Value.Type = Value.self) throws(ManagementFailure) -> Value {
        do { return try decode(type) } catch { throw .malformed("\(error)") }
    }

    /// A whole number that the answer must have. One that may be missing is shown with `inline` instead.
    package func required(_ name: String) throws(ManagementFailure) -> Int64 {
        guard let number = self[name]?.integer, number >= 0 else {
            throw .malformed("the number '\(name)' is missing")
        }
        return number
    }
}
