// Replaces the SDK's modules that the page never calls: `attend`, `Messenger.search`, `Messenger.nextEvent` and
// `Timeline.download`. The page imports `nameMatcher`, the records of calls, the steps of a sign-on and the recovery
// key's functions from their own modules. A browser needs no fallbacks.

function omitted(): never {
  throw new Error("the page's bundle omits this part of the SDK");
}

export class LocalSearch {
  find = omitted;
  unload(): void {}
}

export class EventLog {
  next = omitted;
  acknowledge = omitted;
  add(): void {}
}

export class MediaCache {
  download = omitted;
}

export const readCache = async () => [];

/** The page's options are fixed. */
export function checkOptions(): void {}

export {
  omitted as Attendances,
  omitted as AttendedRooms,
  omitted as readEvents,
  omitted as callRecord,
  omitted as formatDuration,
  omitted as decodeBase64,
  omitted as encodeBase64,
  omitted as encodeUtf8,
  omitted as joinUrl,
  omitted as parseUrl,
  omitted as nameMatcher,
  omitted as beginSignOn,
  omitted as endSignOn,
  omitted as finishSignOn,
  omitted as hostsOfKey,
  omitted as keyWithHosts,
  omitted as logInWithKey,
  omitted as SignOnError,
  omitted as signOnProviders,
};
