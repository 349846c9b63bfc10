/// The stream ends when the messenger is closed, or when the task that reads it is cancelled.
private func untilClosed<T: Sendable>(
    _ read: @escaping @Sendable (CancellableWait) async throws -> T
) -> AsyncThrowingStream<T, Swift.Error> {
    AsyncThrowingStream<T, Swift.Error>(unfolding: { () async throws -> T? in
        let wait = CancellableWait()
        do {
            let value: T = try await withTaskCancellationHandler(
                operation: { try await read(wait) },
                onCancel: { wait.cancel() }
            )
            return .some(value)
        } catch TimError.Closed {
            return nil
        }
    })
}

extension Messenger {
    /// Yields the messenger's events.
    public func events() -> AsyncThrowingStream<Event, Swift.Error> {
        untilClosed { try await $0.event(messenger: self) }
    }

    /// Yields the events after the acknowledged one. It needs the option `durableEvents`.
    public func storedEvents() -> AsyncThrowingStream<StoredEvent, Swift.Error> {
        untilClosed { try await $0.storedEvent(messenger: self) }
    }

    /// Yields the conversations whose profile, room or members have changed, or `nil` for any.
    public func detailsChanges() -> AsyncThrowingStream<ConversationId?, Swift.Error> {
        untilClosed { try await $0.detailsChange(messenger: self) }
    }
}

extension Timeline {
    /// Yields batches of changes.
    public func changes() -> AsyncThrowingStream<[TimelineChange], Swift.Error> {
        untilClosed { try await $0.timelineChanges(timeline: self) }
    }
}

extension ConversationList {
    /// Yields batches of changes.
    public func changes() -> AsyncThrowingStream<[ListChange], Swift.Error> {
        untilClosed { try await $0.listChanges(conversations: self) }
    }
}

extension Calls {
    /// Yields the events of this device's calls.
    public func events() -> AsyncThrowingStream<CallEvent, Swift.Error> {
        untilClosed { try await $0.callEvent(calls: self) }
    }
}
