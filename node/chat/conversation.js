// One conversation: its messages in the order of their numbers, those on their way at the end, refused ones where they were.
//
// A message is {id, mid, mine, from, text, at, state, note}; state: waiting, sent, stored, refused, gone.

export class Conversation {
  messages = [];
  /** Whether nothing older is left on the server. */
  complete = false;
  /** Whether its history was asked for. */
  opened = false;

  /** The smallest number known, 0 if none. */
  get oldest() {
    return this.messages.find((message) => message.mid)?.mid ?? 0;
  }

  byNumber(mid) {
    return this.messages.find((message) => message.mid === mid);
  }

  /** Takes in a message with a number, unless it is there: the server may give one twice. Whether it was new. */
  add(message) {
    const known = this.byNumber(message.mid);
    if (known && known.id === message.id) return false;
    // History carries no IDs. Its copy must not replace the one that has a send time, or that was revoked since.
    if (known && !message.id && (known.text === message.text || known.state === "gone")) return false;
    // Another ID under the same number: the database lost the earlier message in a failover.
    this.#drop(known);
    this.#insert(message);
    return true;
  }

  #insert(message) {
    const later = this.messages.findIndex((other) => placeOf(other) > message.mid);
    this.messages.splice(later < 0 ? this.messages.length : later, 0, message);
  }

  #drop(message) {
    this.messages = this.messages.filter((other) => other !== message);
  }

  /** Forgets what is older: it can be asked for again, and must not stand beside what is newer with a gap between. */
  startAt(mid) {
    this.messages = this.messages.filter((message) => !message.mid || message.mid >= mid);
    this.complete = false;
  }

  /** A message of one's own that is on its way. */
  addUnsent(message) {
    this.messages.push(message);
  }

  /** The echo has come: the message has its number, and its place is where it was written unless others were faster. */
  stored(message, mid) {
    // It may be here already, from the history.
    this.#drop(this.byNumber(mid));
    Object.assign(message, { mid, state: "stored" });
    const written = this.messages.indexOf(message);
    const isInPlace = (other, place) => other.state === "refused" || placeOf(other) < mid === place < written;
    if (this.messages.every(isInPlace)) return;
    this.#drop(message);
    this.#insert(message);
  }

  refused(message, note) {
    const before = this.messages.slice(0, this.messages.indexOf(message));
    Object.assign(message, { state: "refused", note, behind: before.findLast(({ mid }) => mid)?.mid ?? 0 });
  }

  /** Taken back or burnt: the text is gone, the place stays. */
  remove(mid, note) {
    const message = this.byNumber(mid);
    if (message) Object.assign(message, { text: "", state: "gone", note });
  }
}

/** Among the numbers: a refused message has none, but one before it. */
function placeOf({ mid, state, behind }) {
  return mid ?? (state === "refused" ? behind + 0.5 : Infinity);
}
