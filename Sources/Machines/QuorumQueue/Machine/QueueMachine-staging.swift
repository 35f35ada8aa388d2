import Primitives

// Transactions that span several log entries; see `StagedTransaction`. `index` is a session's index in `sessions`.
extension QueueMachine {
    /// Returns the index of the session's transaction in `stagedTransactions`, and begins one if there is none.
    private mutating func openStagedTransaction(of session: SessionID) -> Int {
        let at = stagedTransactions.partitioningIndex { $0.session >= session }
        if at == stagedTransactions.count || stagedTransactions[at].session != session {
            stagedTransactions.insert(StagedTransaction(session: session), at: at)
        }
        return at
    }

    @discardableResult
    mutating func takeStagedTransaction(of session: SessionID) -> StagedTransaction? {
        stagedTransactions.firstIndex { $0.session == session }.map { stagedTransactions.remove(at: $0) }
    }

    /// - Parameters:
    ///   - newCount: the messages that are no duplicates. A batch is applied as a whole, so these should be all.
    ///   - header: where the command lies in the entry's headers.
    @inline(never)
    mutating func stage(
        _ run: EnqueueRun, _ first: Position, newCount: Int, header: Range<Int>, of entry: Entry,
        from session: SessionID
    ) {
        entry.headers.withUnsafeBytes { headers in
            guard newCount == run.count, run.canBeStaged(headers) else { return ignoredCount += 1 }
            let at = openStagedTransaction(of: session)
            stagedTransactions[at].add(
                first, count: run.count, header: UnsafeRawBufferPointer(rebasing: headers[header]))
        }
    }

    mutating func stageSettlements(of session: SessionID) {
        let at = openStagedTransaction(of: session)
        if stagedTransactions[at].settlements == nil { stagedTransactions[at].settlements = [] }
    }

    /// Stages the command if it is a settlement that must wait for a commit, and returns whether it did.
    @inline(never)
    mutating func stage(_ command: Command, header: Range<Int>, of entry: Entry, from session: SessionID) -> Bool {
        guard command.isSettlement,
            let at = stagedTransactions.firstIndex(where: { $0.session == session && $0.settlements != nil })
        else { return false }
        entry.headers[header].withUnsafeBytes { stagedTransactions[at].settlements?.append(contentsOf: $0) }
        return true
    }

    /// Applies or refuses a staged transaction as a whole. Its messages were answered when they were staged, so only
    /// the commit has an outcome.
    @inline(never)
    mutating func commit(messages: Int, in context: CommandContext, at index: Int, into effects: inout [QueueEffect]) {
        let transaction = takeStagedTransaction(of: context.id) ?? StagedTransaction(session: context.id)
        let sequence = context.sequence - 1
        let settlements = (transaction.settlements ?? []).withUnsafeBytes { headers in
            var reader = CommandReader(headers)
            return Array(AnyIterator { try? reader.next() })
        }
        // A sender whose session was replaced during the commit has staged only the later messages in this one.
        guard transaction.messageCount == messages, !settlements.contains(where: { removesReclaimed($0, at: index) })
        else {
            return record(.rejected(.full), at: index, sequence: sequence, into: &effects)
        }
        let outcome =
            isStream ? TransactionPart.admitted : decideAdmission(into: &effects) { $0.demand(of: transaction) }
        record(outcome, at: index, sequence: sequence, into: &effects)
        for part in transaction.parts { enqueue(part, in: context, at: index, into: &effects) }
        guard outcome == TransactionPart.admitted else { return }
        for command in settlements { apply(session: command, at: index, sequence: sequence, into: &effects) }
    }

    private mutating func demand(of transaction: StagedTransaction) -> TransactionDemand {
        var demand = TransactionDemand(count: 0, bytes: 0, countsPlainMessages: true)
        for part in transaction.parts {
            part.forEach { run, _, headers in if !run.options.isAdmitted { demand.add(run, headers, &self) } }
        }
        return demand
    }

    private mutating func enqueue(
        _ part: StagedTransaction.Part, in context: CommandContext, at index: Int, into effects: inout [QueueEffect]
    ) {
        let entry = part.headers.withUnsafeBytes {
            Entry(
                kind: .commands, group: .topology, index: part.messages.first.index, term: .zero, timestamp: time,
                headers: $0, bodies: UnsafeRawBufferPointer(start: nil, count: 0))
        }
        // With one length, the messages stay a single run even if later ones have reached the queue before them.
        var (context, bytes) = (context, 0)
        part.forEach { run, _, _ in bytes += run.count * run.countedLength }
        context.meanLength = UInt32(clamping: (bytes + Int(part.messages.count) / 2) / Int(part.messages.count))
        part.forEach { run, first, _ in
            if isStream {
                appendToStream(staged: run, first, of: entry)
            } else {
                enqueue(
                    unlessDuplicate: run, first, count: run.count, of: entry, in: context, at: index, into: &effects)
            }
        }
    }

    mutating func restoreStagedTransactions(_ reader: inout ByteReader, _ decoder: RunDecoder) throws(DecodingFailure) {
        while reader.skipMarker(StagedTransaction.marker) {
            let transaction = try StagedTransaction(decoding: &reader, decoder)
            guard stagedTransactions.last.map({ $0.session < transaction.session }) ?? true,
                UInt64(transaction.messageCount) < lastApplied(transaction.session) ?? 0
            else { throw .invalid("staged transaction's session") }
            stagedTransactions.append(transaction)
        }
    }
}
