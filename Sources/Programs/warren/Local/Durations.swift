import ArgumentParser
import Primitives

/// The one parser for the durations of faults and measurements: a number, and optionally `ms`, `s`, `m` or `h`.
enum DurationArgument {
    private static let millisecondsPerUnit = ["ms": 1.0, "s": 1e3, "sec": 1e3, "m": 6e4, "min": 6e4, "h": 3.6e6]

    /// - Parameter unit: the option's unit in milliseconds. A bare number and the result are in that unit.
    private static func value(of text: String, unit: Double) throws -> Double {
        if let number = Double(text) { return number }
        let suffix = String(text.reversed().prefix(while: \.isLetter).reversed())
        guard let factor = millisecondsPerUnit[suffix.lowercased()],
            let number = Double(text.dropLast(suffix.count).filter { $0 != " " })
        else { throw ValidationError("expected a duration such as 5, 500ms, 5s, 2m or 1h") }
        return number * factor / unit
    }

    @Sendable static func seconds(_ text: String) throws -> Double { try value(of: text, unit: 1_000) }

    @Sendable static func milliseconds(_ text: String) throws -> Double { try value(of: text, unit: 1) }

    @Sendable static func wholeMilliseconds(_ text: String) throws -> UInt32 {
        let value = try milliseconds(text)
        guard let wholeValue = UInt32(exactly: value.rounded()), abs(value - Double(wholeValue)) < 1e-6 else {
            throw ValidationError("expected a whole number of milliseconds")
        }
        return wholeValue
    }
}

/// The duration of a fault.
struct Seconds: ExpressibleByArgument, CustomStringConvertible {
    let interval: Interval
    /// The number of seconds, as the user typed it unless it had a unit.
    let description: String

    init?(argument: String) {
        guard let value = try? DurationArgument.seconds(argument), (0.001..<1e10).contains(value) else { return nil }
        interval = Interval(nanoseconds: UInt64(value * 1e9))
        description = Double(argument) != nil ? argument : value == value.rounded() ? "\(Int(value))" : "\(value)"
    }
}
