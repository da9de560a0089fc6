// The responses of policy-name.

/**
 * @param {Request} request
 * @returns {Promise<Response>}
 */
export async function respond(request) {
  const path = new URL(request.url).pathname;
  console.log(`${request.method} ${path}`);
  if (path === "/") return new Response("Hello from policy-name\n");
  return new Response(`${path} was not found\n`, { status: 404 });
}
