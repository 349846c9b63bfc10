// Gives the service worker the login with which it tells a call from a message. It cannot read `localStorage`.

import { deviceId, lastingLogin, pushCache, session } from "../shared/storage.js";

export async function shareLogin() {
  const credential = session.get() ? undefined : lastingLogin.get()?.credential;
  const login = credential ? { "tim.credential": credential, "tim.device": deviceId() } : null;
  const cache = await pushCache.open();
  await cache.put("chat/login", Response.json(login));
}
