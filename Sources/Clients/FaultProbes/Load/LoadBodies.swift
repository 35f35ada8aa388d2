import Primitives

/// Makes and recognizes the bodies of one account: a name with a number, and random bytes up to the size.
struct LoadBodies {
    private static let variety = 1 << 16

    /// Tells this account's messages from those of earlier ones and of other publishers.
    let prefix: String
    private let size: Int
    private let noise: [UInt8]

    init(prefix: String?, size: Int) {
        self.prefix = prefix ?? "load \(String(UInt32.random(in: 0 ... .max), radix: 16)) message "
        self.size = size
        var random = SeededRandom(seed: .random(in: 0 ... .max))
        noise = size == 0 ? [] : (0..<size + Self.variety).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    }

    func body(_ number: UInt64) -> [UInt8] {
        let name = Array("\(prefix)\(number)".utf8)
        guard name.count < size else { return name }
        let start = Int(number &* 7_919 % UInt64(Self.variety))
        return name + [UInt8(ascii: " ")] + noise[start..<start + size - name.count - 1]
    }

    /// Nil for somebody else's message, and for a damaged one, which then counts as lost.
    func number(of body: UnsafeRawBufferPointer) -> UInt64? {
        let digits = body.dropFirst(prefix.utf8.count).prefix(20).prefix { $0 != UInt8(ascii: " ") }
        guard let number = UInt64(String(decoding: digits, as: UTF8.self)) else { return nil }
        return self.body(number).elementsEqual(body) ? number : nil
    }
}
