import Primitives

extension SeededRandom {
    mutating func pick<Value>(from choices: [Value]) -> Value { choices[Int(next(below: UInt64(choices.count)))] }
    mutating func pick<Value>(_ choices: Value...) -> Value { pick(from: choices) }
    mutating func element<Value>(of choices: [Value]) -> Value? { choices.isEmpty ? nil : pick(from: choices) }
}
