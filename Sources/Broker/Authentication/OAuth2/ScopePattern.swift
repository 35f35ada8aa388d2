/// One part of a scope: a name with `*` wildcards, percent-encoding and `{variable}` references.
///
/// The value of a variable is always literal, so a user named `*` gains no extra access.
struct ScopePattern: Sendable {
    private enum Token: Sendable {
        case literal([UInt8])
        case virtualHost
    }

    /// The texts between the wildcards. There is at least one.
    private var segments: [[Token]] = [[]]

    /// Returns nil for a malformed escape or variable.
    ///
    /// - Parameter variables: the token's string claims. As in RabbitMQ, an unknown variable stands for its own name.
    init?(_ text: some Collection<UInt8>, variables: [String: [UInt8]]) {
        var rest = Array(text)[...]
        var literal = [UInt8]()
        while let byte = rest.popFirst() {
            switch Unicode.Scalar(byte) {
            case "*":
                segments[segments.count - 1].append(.literal(literal))
                segments.append([])
                literal = []
            case "{":
                let name = rest.prefix { $0 != UInt8(ascii: "}") }
                guard name.count < rest.count else { return nil }
                rest = rest.dropFirst(name.count + 1)
                let key = String(decoding: name, as: UTF8.self)
                let value: Token = key == "vhost" ? .virtualHost : .literal(variables[key] ?? Array(name))
                segments[segments.count - 1] += [.literal(literal), value]
                literal = []
            case "%":
                let digits = rest.prefix(2).compactMap { Character(Unicode.Scalar($0)).hexDigitValue }
                guard digits.count == 2 else { return nil }
                literal.append(UInt8(digits[0] * 16 + digits[1]))
                rest = rest.dropFirst(2)
            case "+": literal.append(UInt8(ascii: " "))
            default: literal.append(byte)
            }
        }
        segments[segments.count - 1].append(.literal(literal))
    }

    /// Matches each segment at its earliest occurrence, which needs no backtracking.
    func matches(_ name: [UInt8], vhost: [UInt8]) -> Bool {
        var rest = name[...]
        for (index, segment) in segments.enumerated() {
            var text: [UInt8] = []
            for token in segment {
                let bytes = if case .literal(let bytes) = token { bytes } else { vhost }
                guard text.count + bytes.count <= rest.count else { return false }
                text += bytes
            }
            if index == segments.count - 1 { return (index == 0 ? rest : rest.suffix(text.count)).elementsEqual(text) }
            let starts = rest.startIndex...(index == 0 ? rest.startIndex : rest.endIndex - text.count)
            guard let start = starts.first(where: { rest[$0...].starts(with: text) }) else { return false }
            rest = rest[(start + text.count)...]
        }
        return false
    }
}
