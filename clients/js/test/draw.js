/** A function that draws whole numbers below a limit. The same seed gives the same numbers. */
export function draw(seed) {
  return (limit) => {
    seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0;
    return Math.floor((seed / 2 ** 32) * limit);
  };
}
