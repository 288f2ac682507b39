export function draw(seed: number): (limit: number) => number;
