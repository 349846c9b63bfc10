package io.timcluster.client

import kotlinx.coroutines.flow.Flow
import kotlinx.coroutines.flow.catch
import kotlinx.coroutines.flow.flow

private fun <T> untilClosed(read: suspend () -> T): Flow<T> =
    flow { while (true) emit(read()) }.catch { if (it !is TimException.Closed) throw it }

/** Emits the messenger's events until it is shut down. Each event reaches one collector. */
fun Messenger.events(): Flow<Event> = untilClosed { nextEvent() }

/** Emits the events after the acknowledged one. It needs the option `durableEvents`. */
fun Messenger.storedEvents(): Flow<StoredEvent> = untilClosed { nextStoredEvent() }

/** Emits the conversations whose profile, room or members have changed, or `null` for any. */
fun Messenger.detailsChanges(): Flow<ConversationId?> = untilClosed { nextDetailsChange() }

/** Emits batches of changes until the messenger is shut down. */
fun Timeline.changes(): Flow<List<TimelineChange>> = untilClosed { next() }

/** Emits batches of changes until the messenger is shut down. */
fun ConversationList.changes(): Flow<List<ListChange>> = untilClosed { next() }
