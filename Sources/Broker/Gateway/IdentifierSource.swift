import Primitives

/// Generates the numbers and names of one event loop. The same seed gives the same sequence.
struct IdentifierSource {
    private var random: SeededRandom
    private var lastNumber: UInt64 = 0
    private var lastClientGeneration: UInt32 = 0

    init(seed: UInt64) { random = SeededRandom(seed: seed) }

    mutating func nextNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    /// Returns a number that distinguishes a new queue client from all earlier ones.
    mutating func nextClientGeneration() -> UInt32 {
        lastClientGeneration += 1
        return lastClientGeneration
    }

    mutating func randomNumber() -> UInt64 { random.next() }

    mutating func randomName() -> String {
        let alphabet = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_")
        return String((0..<22).map { _ in alphabet[Int(random.next(below: 64))] })
    }
}
