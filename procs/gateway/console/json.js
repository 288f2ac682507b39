// json.js - indents JSON as text. JSON.parse would round large numbers, and reorder or drop names.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;

// Without this bound, the result could grow with the square of the text.
const DEEPEST = 24;

/**
 * Returns why a text is not JSON, or "" if it is.
 * @param {string} text
 */
export function jsonFault(text) {
  try {
    JSON.parse(text);
    return "";
  } catch (error) {
    return /** @type {SyntaxError} */ (error).message;
  }
}

/**
 * Returns an object or array with other white space, or null if the text is neither.
 * @param {string} text
 */
export function indented(text) {
  if (!/^\s*[{[]/.test(text) || jsonFault(text)) return null;
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, DEEPEST))}`;
  return Array.from(text.matchAll(TOKEN), ([token]) => {
    if (token === "{" || token === "[") depth++;
    if (token === "}" || token === "]") depth--;
    if (token === "{" || token === "[" || token === ",") return token + newLine();
    if (token === "}" || token === "]") return newLine() + token;
    return token === ":" ? ": " : token;
  }).join("");
}
