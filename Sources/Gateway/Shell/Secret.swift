/// What stands in names that only their owners may know.
enum Secret {
    /// 128 bits of the system's generator.
    static func new() -> String {
        var generator = SystemRandomNumberGenerator()
        return String(generator.next(), radix: 36) + String(generator.next(), radix: 36)
    }
}
