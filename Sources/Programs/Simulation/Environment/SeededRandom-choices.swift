import Primitives

extension SeededRandom {
    mutating func pick<Value>(_ choices: Value...) -> Value { choices[Int(next(below: UInt64(choices.count)))] }

    mutating func element<Value>(of choices: [Value]) -> Value? {
        choices.isEmpty ? nil : choices[Int(next(below: UInt64(choices.count)))]
    }
}
