import Gateway
import Primitives

/// Parsers for the value types that several keys share.
extension ServerConfiguration {
    /// Applies a value. Returns nil on success, or a description of the valid values.
    typealias Parser = @Sendable (inout ServerConfiguration, String) -> String?

    typealias Path<Value> = any WritableKeyPath<ServerConfiguration, Value> & Sendable

    static func text(_ path: Path<String>) -> Parser {
        { configuration, value in
            guard !value.isEmpty else { return "a non-empty string" }
            configuration[keyPath: path] = value
            return nil
        }
    }

    /// For a key whose value is read later, together with others.
    static let anyValue: Parser = { _, _ in nil }

    /// Takes any value. An empty one leaves the setting unset.
    static func optionalText(_ path: Path<String?>) -> Parser {
        { configuration, value in
            configuration[keyPath: path] = value.isEmpty ? nil : value
            return nil
        }
    }

    /// Parses a password. Encrypted values are rejected, because only RabbitMQ has the key to decrypt them.
    static func password(_ set: @escaping @Sendable (inout ServerConfiguration, String) -> Void) -> Parser {
        { configuration, value in
            guard !value.isEmpty else { return "a non-empty string" }
            guard !value.hasPrefix("encrypted:") else {
                return "the plain password, because only RabbitMQ can decrypt the output of 'encrypt_conf_value'"
            }
            set(&configuration, value)
            return nil
        }
    }

    /// Parses `true` or `false`, ignoring case.
    static func flag(_ value: String) -> Bool? { Bool(value.lowercased()) }

    static func flag(_ path: Path<Bool>) -> Parser {
        { configuration, value in
            guard let isOn = flag(value) else { return "true or false" }
            configuration[keyPath: path] = isOn
            return nil
        }
    }

    /// - Parameter unlimited: RabbitMQ's words for no limit (`infinity`, or `0` if it is outside the range), and the
    /// value to store for them.
    static func number<T: FixedWidthInteger & Sendable>(
        _ path: Path<T>, _ range: ClosedRange<Int>, unlimited: (words: [String], value: T)? = nil
    ) -> Parser {
        { configuration, value in
            if let unlimited, unlimited.words.contains(value) {
                configuration[keyPath: path] = unlimited.value
                return nil
            }
            guard let number = Int(value), range.contains(number), let converted = T(exactly: number) else {
                let words = unlimited?.words.map { ", or \($0) for no limit" }.joined() ?? ""
                return "a number from \(range.lowerBound) to \(range.upperBound)\(words)"
            }
            configuration[keyPath: path] = converted
            return nil
        }
    }

    /// Parses a duration of up to about 34 years, so that sums of times cannot overflow.
    ///
    /// - Parameter never: what `infinity` stands for, when it is allowed.
    static func milliseconds(_ path: Path<Interval>, from minimum: UInt64, never: Interval? = nil) -> Parser {
        { configuration, value in
            if let never, value == "infinity" {
                configuration[keyPath: path] = never
                return nil
            }
            guard let milliseconds = UInt64(value), minimum...maxMilliseconds ~= milliseconds else {
                return minimum == 0 ? "milliseconds, 0 for never" : "milliseconds, from \(minimum)"
            }
            configuration[keyPath: path] = .milliseconds(milliseconds)
            return nil
        }
    }

    static let maxMilliseconds: UInt64 = 1 << 40

    static func fraction(_ path: Path<ResourceLimit>, upTo limit: Double) -> Parser {
        { configuration, value in
            guard let parsed = ResourceLimit.relative(value, upTo: limit) else {
                return "a number from 0 to \(Int(limit)), as a multiple of the total memory"
            }
            configuration[keyPath: path] = parsed
            return nil
        }
    }

    static let byteUnits = "bytes, or a number with kB, KiB, MB, MiB, GB, GiB, TB, TiB, PB or PiB"

    static func bytes(_ path: Path<ResourceLimit>) -> Parser {
        { configuration, value in
            guard let parsed = ResourceLimit.absolute(value) else { return byteUnits }
            configuration[keyPath: path] = parsed
            return nil
        }
    }
}
