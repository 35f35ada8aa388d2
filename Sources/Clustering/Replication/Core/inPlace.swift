/// Accesses a large value without copying it. Before a call into another module, the compiler otherwise copies a class
/// property and retains all its references, which costs a thousand instructions for a queue's state machine.
@inlinable @inline(never)
package func inPlace<Value, Result>(_ value: inout Value, _ body: (inout Value) -> Result) -> Result { body(&value) }
