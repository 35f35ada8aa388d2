extension [String] {
    /// The items as an English list, such as `a, b and c`.
    package func listed(_ conjunction: String = "and") -> String {
        guard let last, count > 1 else { return joined() }
        return "\(dropLast().joined(separator: ", ")) \(conjunction) \(last)"
    }
}
