import AMQP

// Messages of every protocol are stored with AMQP 0-9-1 properties. Properties that cannot be parsed are refused.
extension PropertyScan {
    package init(checking raw: UnsafeRawBufferPointer) throws(Refusal) {
        do { try self.init(raw) } catch { throw .malformed(error.text) }
    }

    func checkedHeaders(in raw: UnsafeRawBufferPointer) throws(Refusal) -> FieldTable? {
        do { return try headerTable(in: raw) } catch { throw .malformed(error.text) }
    }

    package func checkedExpiration(in raw: UnsafeRawBufferPointer) throws(Refusal) -> UInt64? {
        do { return try expirationMilliseconds(in: raw) } catch { throw .invalid(error.text) }
    }
}

extension BasicProperties {
    package init(checking raw: UnsafeRawBufferPointer) throws(Refusal) {
        do { try self.init(decoding: raw) } catch { throw .malformed(error.text) }
    }
}
