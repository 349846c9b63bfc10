// The other data centres of a server, for failover.

/** Returns the WebSocket URLs to try for an account, starting with `own`. A page on HTTPS cannot use plaintext ones. */
export async function failoverUrls(own, account) {
  const url = new URL("route", String(own).replace(/^ws/, "http"));
  url.searchParams.set("account", account);
  try {
    const { dataCenters } = await (await fetch(url)).json();
    const usable = url.protocol === "https:" ? /^wss:/ : /^wss?:/;
    return [...new Set([String(own), ...dataCenters.map((each) => each.url).filter((each) => usable.test(each))])];
  } catch {
    return [own];
  }
}
