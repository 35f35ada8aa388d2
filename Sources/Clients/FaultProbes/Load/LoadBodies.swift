import Primitives

/// Builds and parses the message bodies of one load: a prefix, a number, and random padding up to the size.
struct LoadBodies {
    private static let paddingOffsets = 1 << 16

    /// Distinguishes this load's messages from those of earlier loads and other publishers.
    let prefix: String
    private let size: Int
    private let randomPadding: [UInt8]

    init(prefix: String?, size: Int) {
        self.prefix = prefix ?? "load \(String(UInt32.random(in: 0 ... .max), radix: 16)) message "
        self.size = size
        var random = SeededRandom(seed: .random(in: 0 ... .max))
        randomPadding =
            size == 0 ? [] : (0..<size + Self.paddingOffsets).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    }

    func body(_ number: UInt64) -> [UInt8] {
        let name = Array("\(prefix)\(number)".utf8)
        guard name.count < size else { return name }
        let start = Int(number &* 7_919 % UInt64(Self.paddingOffsets))
        return name + [UInt8(ascii: " ")] + randomPadding[start..<start + size - name.count - 1]
    }

    /// Returns a body's number; nil if the message is foreign or corrupt. A corrupt message then counts as lost.
    func number(of body: UnsafeRawBufferPointer) -> UInt64? {
        let digits = body.dropFirst(prefix.utf8.count).prefix(20).prefix { $0 != UInt8(ascii: " ") }
        guard let number = UInt64(String(decoding: digits, as: UTF8.self)) else { return nil }
        return self.body(number).elementsEqual(body) ? number : nil
    }
}
