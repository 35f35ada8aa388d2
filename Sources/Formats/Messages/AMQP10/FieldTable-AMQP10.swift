package import AMQP
package import AMQP10

// The arguments and client properties of AMQP 1.0 clients, which the broker keeps as tables of AMQP 0-9-1.
extension FieldTable {
    /// Leaves out the pairs whose keys cannot be the names of fields.
    package init(amqp10 pairs: [AMQP10Value.Pair]) { self.init(pairs.compactMap { Field($0) }) }
}

extension FieldValue {
    package init(amqp10 value: AMQP10Value) { self.init(value) }
}

extension AMQP10Value {
    package init(_ table: FieldTable) { self.init(FieldValue.table(table)) }
}
