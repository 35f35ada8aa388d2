/// One frame, viewed in place. It is valid until its parser is called again, and while the input buffer exists.
package struct STOMPFrame {
    /// The offsets of a header in the parser's memory. The value follows the name directly.
    struct Field {
        var start: Int
        var valueStart: Int
        var end: Int
    }

    package let command: STOMPCommand
    package let body: UnsafeRawBufferPointer
    /// The names and values, with their escapes decoded.
    let text: UnsafeRawBufferPointer
    /// Of repeated headers, only the first is here.
    let fields: [Field]

    package var headerCount: Int { fields.count }

    package func header(at index: Int) -> (name: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
        let field = fields[index]
        return (
            UnsafeRawBufferPointer(rebasing: text[field.start..<field.valueStart]),
            UnsafeRawBufferPointer(rebasing: text[field.valueStart..<field.end])
        )
    }

    package subscript(name: StaticString) -> UnsafeRawBufferPointer? {
        for index in fields.indices {
            let header = header(at: index)
            if header.name.equals(name) { return header.value }
        }
        return nil
    }

    /// The value of a header as a string. Bytes that are not UTF-8 are replaced.
    package func string(_ name: StaticString) -> String? { self[name].map { String(decoding: $0, as: UTF8.self) } }
}
