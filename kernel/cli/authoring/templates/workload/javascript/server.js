// Serves `respond` through wasi:http.
import { respond } from "./app.js";

addEventListener("fetch", (event) => {
  const fetched = /** @type {FetchEvent} */ (event);
  fetched.respondWith(respond(fetched.request));
});
