package import ManagementFormat

extension JSON {
    /// A whole number that the answer must have. One that may be missing is shown with `inline` instead.
    package func required(_ name: String) throws(ManagementFailure) -> Int64 {
        guard let number = self[name]?.integer, number >= 0 else {
            throw .malformed("the number '\(name)' is missing")
        }
        return number
    }
}
