/// Looks at a large value where it is. Before a call into another module the compiler copies a property of a class,
/// and retains all that it refers to: a thousand instructions for a queue's machine.
@inlinable @inline(never)
package func inPlace<Value, Result>(_ value: inout Value, _ look: (inout Value) -> Result) -> Result { look(&value) }
