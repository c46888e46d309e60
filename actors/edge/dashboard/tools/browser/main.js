// Calls the functions of the module in its argument for `jaco_lab::Browser`. Each line of input is
// `[name, arguments]`, and each line of output is `{value}` or `{error}`.

import { createInterface } from "node:readline";
import { browser } from "./tab.js";

const module = await import(`./${process.argv[2]}`);

for await (const line of createInterface({ input: process.stdin })) {
  const [name, args] = JSON.parse(line);
  try {
    const value = await module[name](...args);
    await module.afterEach?.(name);
    console.log(JSON.stringify({ value }));
  } catch (error) {
    const context = await module.describe?.().catch(String);
    const text = error instanceof Error ? error.stack : error;
    console.log(JSON.stringify({ error: `${text}\n${context ?? ""}` }));
  }
}
await browser.close();
