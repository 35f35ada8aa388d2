/// Generates the unguessable part of names that only their owners may know.
enum Secret {
    /// Returns 128 bits from the system's random number generator, in base 36.
    static func new() -> String {
        var generator = SystemRandomNumberGenerator()
        return String(generator.next(), radix: 36) + String(generator.next(), radix: 36)
    }
}
