// A console chat with one account. See docs/clients/bindings.md.

import io.timcluster.client.*
import java.util.HexFormat
import kotlinx.coroutines.*

fun main(arguments: Array<String>) = runBlocking {
    require(arguments.size == 3) { "Usage: ChatKt URL NAME FRIEND_ACCOUNT_ID" }
    val (url, name, friend) = arguments
    val key = HexFormat.of().parseHex(environment("TIM_STORE_KEY"))
    val messenger = Messenger.open(Config(server = url, storePath = "$name.db", storeKey = key))
    if (messenger.account() == null) {
        messenger.register(name, environment("TIM_PASSWORD"), null)
        val recoveryKey = generateRecoveryKey()
        println("Recovery key: $recoveryKey")
        messenger.setUpEncryption(recoveryKey)
        messenger.addFriend(friend, "")
    } else if (!runCatching { messenger.isLoggedIn(10_000u) }.getOrDefault(true)) {
        // The device was removed, or its credential has expired. Without a response, the chat starts offline.
        messenger.login(name, environment("TIM_PASSWORD"))
    }
    val conversation = ConversationId.Direct(friend)
    val timeline = messenger.timeline(conversation)
    launch { timeline.changes().collect { changes -> changes.forEach { show(it, friend) } } }

    println("Type a message, /encrypt, /file PATH or /save NUMBER PATH. Ctrl-D quits.")
    while (true) {
        val line = withContext(Dispatchers.IO) { readlnOrNull() } ?: break
        val words = line.split(" ", limit = 3)
        val mid = words.getOrNull(1)?.toLongOrNull()
        try {
            when {
                line == "/encrypt" -> messenger.encrypt(conversation)
                words[0] == "/file" -> timeline.send(Outgoing(file = OutgoingFile(line.substringAfter(" "), "application/octet-stream")))
                words[0] == "/save" && mid != null && words.size == 3 -> timeline.download(mid, words[2])
                line.startsWith("/") -> println("Unknown command or missing argument")
                else -> timeline.send(Outgoing(text = line))
            }
        } catch (error: TimException) {
            println("Failed: $error")
        }
    }
    // This also ends the flow.
    messenger.shutdown()
}

fun environment(name: String): String = requireNotNull(System.getenv(name)) { "Set $name" }

fun show(change: TimelineChange, friend: String) {
    val item = when (change) {
        is TimelineChange.Insert -> change.item
        is TimelineChange.Update -> change.item
        else -> return
    }
    val place = when (val state = item.state) {
        is ItemState.Failed -> "failed: ${state.reason}"
        else -> item.mid ?: "sending"
    }
    val sender = if (item.sender == friend) "friend" else "you"
    val protection = if (item.protection is Protection.Plain) "" else " (encrypted)"
    val content = listOfNotNull(item.text?.ifEmpty { null }, item.attachment?.let { "file ${it.name}" }).joinToString(" ")
    // A message must not control the terminal.
    println("[$place] $sender$protection: $content".filterNot(Char::isISOControl))
}
