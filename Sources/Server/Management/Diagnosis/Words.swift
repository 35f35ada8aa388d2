import ManagementFormat

/// Formats numbers for sentences.
enum Words {
    static func number(_ value: some BinaryInteger) -> String { value.withCommas }

    /// Formats a rate like `15 messages/s` or `0.4 messages/s`.
    static func rate(_ value: Double) -> String {
        let tenths = Int(min(max(value, 0), 1e15) * 10 + 0.5)
        let digits = tenths < 100 && tenths % 10 != 0 ? "\(tenths / 10).\(tenths % 10)" : number((tenths + 5) / 10)
        return digits + (digits == "1" ? " message/s" : " messages/s")
    }

    /// Chooses singular or plural: `1 consumer holds`, `2 consumers hold`.
    static func count(_ value: some BinaryInteger, _ one: String, _ many: String) -> String {
        value.counted(one, plural: many)
    }

    /// Formats a duration like `40 s`, `12 min` or `3 h`.
    static func time(seconds: Double) -> String {
        let seconds = Int(min(max(seconds, 1), 1e12))
        return seconds < 120 ? "\(seconds) s" : seconds < 7_200 ? "\(seconds / 60) min" : "\(number(seconds / 3_600)) h"
    }
}
