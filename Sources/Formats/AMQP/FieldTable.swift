import Primitives

/// A field table, in wire order. A name may repeat; its first value counts, as in RabbitMQ.
public struct FieldTable: Hashable, Sendable {
    /// One name and its value.
    public struct Field: Hashable, Sendable {
        /// At most 255 bytes. A name that is not valid UTF-8 is repaired here, but is encoded with its original bytes.
        public var name: String
        /// The value.
        public var value: FieldValue
        /// The original bytes of the name, if they are not valid UTF-8.
        let originalName: Bytes?

        /// Creates a field.
        public init(_ name: String, _ value: FieldValue) {
            self.name = name
            self.value = value
            originalName = nil
        }

        /// Compares bytes, because Swift's `==` treats canonically equivalent Unicode strings as equal.
        fileprivate func isNamed(_ text: String) -> Bool {
            name.utf8.count == text.utf8.count && name.utf8.elementsEqual(text.utf8)
        }

        /// A field whose name may be any bytes.
        init(_ name: UnsafeRawBufferPointer, _ value: FieldValue) {
            let text = String(validating: name, as: UTF8.self)
            self.name = text ?? String(decoding: name, as: UTF8.self)
            self.value = value
            originalName = text == nil ? Bytes(copying: name) : nil
        }
    }

    /// The fields in order.
    public var fields: [Field]

    /// A table of `fields`, empty by default.
    public init(_ fields: [Field] = []) { self.fields = fields }

    /// Whether the table has no fields.
    public var isEmpty: Bool { fields.isEmpty }
    /// The number of fields.
    public var count: Int { fields.count }

    /// The first value with this name, compared by bytes. Setting replaces that value or appends a field. Setting nil
    /// removes all fields with the name.
    public subscript(name: String) -> FieldValue? {
        get { fields.first { $0.isNamed(name) }?.value }
        set {
            guard let newValue else {
                fields.removeAll { $0.isNamed(name) }
                return
            }
            if let index = fields.firstIndex(where: { $0.isNamed(name) }) {
                fields[index].value = newValue
            } else {
                fields.append(Field(name, newValue))
            }
        }
    }
}

extension FieldTable: ExpressibleByDictionaryLiteral {
    /// The fields in the order they are written.
    public init(dictionaryLiteral elements: (String, FieldValue)...) { self.init(elements.map { Field($0.0, $0.1) }) }
}
