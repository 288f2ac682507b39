// What only this language has of steps. Vitest fails a run in which a rejection is not handled.
import { EventEmitter, on } from "node:events";
import { setImmediate, setTimeout } from "node:timers/promises";
import { runInNewContext } from "node:vm";

import { InsiError, StepFailed, Suspended, type Client, type Job, type Tx } from "insi";
import { expect, expectTypeOf, onTestFinished, test, vi } from "vitest";

import { client, latch } from "./helpers.js";

let queues = 0;

async function pushed() {
  const db = client();
  const queue = db.queue(`steps ${++queues}`, { dead: `steps ${queues}.dead` });
  const id = await queue.push("x");
  const stepsOf = async () => {
    const path = `/queue/items?key=${encodeURIComponent(queue.name)}&job=${id}&journal=true`;
    const { data } = await db.call<{ data: { journal?: { step: string }[] }[] }>(path);
    return data[0]?.journal?.map(({ step }) => step);
  };
  return { db, queue, id, stepsOf };
}

/** Runs a worker for one run of a new job. The handler may stop that worker earlier. */
async function workOnce(handler: (job: Job, stop: () => void, db: Client) => unknown) {
  const { db, queue, id, stepsOf } = await pushed();
  const [stop, errors] = [new AbortController(), [] as string[]];
  const once = async (job: Job) => {
    try {
      return await handler(job, () => stop.abort(), db);
    } finally {
      stop.abort();
    }
  };
  const onError = (error: unknown) => errors.push(String(error));
  await queue.work(once, { signal: stop.signal, onError, retryDelay: () => 600 });
  const dead = await db.queue(`${queue.name}.dead`).length();
  return { db, errors, item: await queue.item(id), steps: await stepsOf(), isDead: dead.ready > 0 };
}

/** Returns the warnings of the present test so far. */
function captureWarnings(): () => string[] {
  const warn = vi.spyOn(console, "warn").mockReturnValue();
  onTestFinished(() => warn.mockRestore());
  return () => warn.mock.calls.map((words) => words.join(" "));
}

const decline = () => Promise.reject(new Error("declined"));

const NOT_AWAITED = expect.stringContaining("without awaiting") as unknown;

test("a step that nobody awaits is recorded, but its job is not acknowledged", async () => {
  const { db, errors, item, steps } = await workOnce((job) => {
    void job.step("mail", (tx) => tx.add("unawaited", 1));
  });
  expect([errors, item?.error, steps]).toEqual([[NOT_AWAITED], NOT_AWAITED, ["mail"]]);
  expect(await db.counter("unawaited").get()).toBe(1n);
});

test("a step that nobody awaits, and that fails after its handler, does not end the process", async () => {
  const { item, steps } = await workOnce((job) => {
    void job.step("mail", () => setImmediate().then(() => Promise.reject(new Error("no mail"))));
  });
  expect([item?.error, steps]).toEqual([NOT_AWAITED, undefined]);
});

test("a sleep that nobody awaits does not end the process, or let its job be acknowledged", async () => {
  const { errors, item } = await workOnce((job) => void job.sleep("nap", 600));
  expect([errors, item?.error]).toEqual([[NOT_AWAITED], NOT_AWAITED]);
});

test.for(["returns", "acknowledges"])(
  "a handler that swallows its suspension and %s makes a dead letter",
  async (way) => {
    const [work, caught] = [vi.fn(), [] as unknown[]];
    const { db, errors, isDead } = await workOnce(async (job) => {
      job.tx.add("swallowed", 1);
      await job.sleep("nap", 600).catch((error: unknown) => caught.push(error));
      await job.step("mail", work).catch((error: unknown) => caught.push(error));
      if (way === "acknowledges") await job.ack();
    });
    expect(caught).toEqual([expect.any(Suspended), expect.any(Suspended)]);
    expect(caught[0]).not.toBeInstanceOf(InsiError);
    expect([errors, isDead]).toEqual([[expect.stringContaining("ignored Suspended")], true]);
    expect([work.mock.calls, await db.counter("swallowed").get()]).toEqual([[], 0n]);
  },
);

test.for([
  ["sleep", "ignored Suspended", 1],
  ["step", "step 'poll 0' has failed", 0],
] as const)("an endless loop that catches each error of a %s ends", async ([call, text, dead]) => {
  const { db, queue } = await pushed();
  const [stop, errors] = [new AbortController(), [] as string[]];
  async function poll(job: Job): Promise<void> {
    for (let turn = 0; turn < 100_000; turn++) {
      const name = `poll ${turn}`;
      await (call === "sleep" ? job.sleep(name, 600) : job.step(name, decline)).catch(String);
    }
    errors.push("the loop would block the process for ever");
  }
  function onError(error: unknown): void {
    errors.push(String(error));
    stop.abort();
  }
  await queue.work(poll, { signal: stop.signal, onError });
  expect(errors).toEqual([expect.stringContaining(text)]);
  expect((await db.queue(`${queue.name}.dead`).length()).ready).toBe(dead);
});

test("a Suspended that the handler has made itself fails the attempt", async () => {
  const { item } = await workOnce(async (job) => {
    await job.step("first", () => 1);
    throw new Suspended("made up");
  });
  expect(item?.error).toContain("made up");
});

test("the ack of a popped job is refused while one of its steps runs", async () => {
  const { queue, id } = await pushed();
  const job = (await queue.pop()) as Job;
  const step = job.step("mail", () => 1);
  await expect(job.ack()).rejects.toThrow("without awaiting");
  await step;
  await expect(job.ack()).rejects.toThrow("without awaiting");
  expect((await queue.item(id))?.state).toBe("leased");
});

test("a step that has seen the loss is not recorded", async () => {
  const { db, queue, stepsOf } = await pushed();
  const job = (await queue.pop()) as Job;
  const step = job.step("import", async (tx) => {
    await job.extend(0.05); // The cluster takes a late step while nobody else has the job.
    await vi.waitUntil(() => job.lost.aborted, 60_000);
    tx.set("half", "done");
  });
  await expect(step).rejects.toThrow("a step returned after the loss");
  expect([await stepsOf(), await db.get("half")]).toEqual([undefined, undefined]);
});

test("a step that swallows the refusal of an inner one is not recorded", async () => {
  const { item, steps } = await workOnce((job) =>
    job.step("all", async () => {
      for (const name of ["ada", "bob"]) {
        await job.step(name, () => Promise.reject(new Error("no mail"))).catch(() => undefined);
      }
    }),
  );
  expect([item?.error, steps]).toEqual([expect.stringContaining("'ada' has failed"), undefined]);
});

test("a stop lets a step finish its inner ones", async () => {
  const { queue, stepsOf } = await pushed();
  const stop = new AbortController();
  async function handler(job: Job): Promise<void> {
    await job.step("outer", async () => {
      stop.abort();
      await setImmediate();
      await job.step("inner", () => 1).catch(() => undefined);
    });
    await job.step("next", () => 1);
  }
  await queue.work(handler, { signal: stop.signal });
  expect(await stepsOf()).toEqual(["inner", "outer"]);
});

const cycle: unknown[] = [];
cycle.push(cycle);

test.each<[string, unknown]>([
  ["NaN", [NaN]],
  ["a Map", { users: new Map([[1, 2]]) }],
  ["an iterator", { mails: ["ada"].values().map(decline) }],
  ["bytes", Uint8Array.of(255)],
  ["promises", [Promise.resolve(1)]],
  ["a function", () => 1],
  ["a cycle", cycle],
])("a result with %s makes a dead letter, without the step's calls", async (_, result) => {
  const { db, errors, isDead } = await workOnce((job) =>
    job.step("report", (tx) => (tx.add("unstorable", 1), result)),
  );
  expect(errors).toEqual([expect.stringContaining("step 'report' has run, but cannot be stored")]);
  expect([isDead, await db.counter("unstorable").get()]).toEqual([true, 0n]);
});

const mails = () => new Set(["ada"]).values().map(decline);

test.each<[string, () => unknown]>([
  ["an iterator's map", mails],
  ["one for each item", () => ["shop"].map(() => Promise.resolve(mails()))],
  ["a wrapped iterator", () => Iterator.from({ next: () => ({ done: true, value: 0 }) })],
  ["an iterator of another realm", () => runInNewContext("[1].values().filter(Boolean)") as object],
  ["an async iterator", () => on(new EventEmitter(), "mail")],
])("a handler or step that returns %s fails its attempt", async (_, work) => {
  for (const handler of [work, (job: Job) => job.step("mail", work).then(() => undefined)]) {
    const { item, steps } = await workOnce(handler);
    expect([item?.error, steps]).toEqual([expect.stringContaining("an iterator"), undefined]);
  }
});

test("a handler may return a collection that has a method next", async () => {
  const { errors, item } = await workOnce(() => Object.assign(new Set([1]), { next: vi.fn() }));
  expect([errors, item]).toEqual([[], undefined]);
});

const failingCleanup = (): Disposable => ({
  [Symbol.dispose]() {
    throw new Error("cannot close");
  },
});

/** Runs a task in a block whose cleanup fails. */
async function beforeFailingCleanup(task: () => unknown): Promise<void> {
  // eslint-disable-next-line @typescript-eslint/no-unused-vars -- only its cleanup matters
  using _ = failingCleanup();
  await task();
}

const BOTH = /^[^\n]*declined.*; then in its cleanup: Error: cannot close\n/;

test("a job's error names the handler's and that of its cleanup, however long they are", async () => {
  const { item } = await workOnce(() =>
    beforeFailingCleanup(function charge() {
      throw new Error(`card\ndeclined ${"x".repeat(2000)}`, { cause: "no funds" });
    }),
  );
  expect(item?.error).toMatch(BOTH);
  expect(item?.error).toMatch(/at charge[^]*Caused by: no funds$/);
});

test("so it does as a cause, and after thousands of failed cleanups", async () => {
  const { item } = await workOnce(() =>
    beforeFailingCleanup(decline).catch((cause: unknown) => {
      for (let count = 0; count < 20_000; count++) cause = new SuppressedError(count, cause);
      throw new Error("no sale", { cause });
    }),
  );
  expect(item?.error?.replace(/[^]*Caused by: /, "").concat("\n")).toMatch(BOTH);
});

test("a suspension is no failure if a cleanup fails, whose error is reported", async () => {
  const { errors, item } = await workOnce((job) =>
    beforeFailingCleanup(() => job.sleep("nap", 600)),
  );
  expect([errors, item?.state, item?.error]).toEqual([
    ["Error: cannot close"],
    "delayed",
    undefined,
  ]);
});

const lastTry = (job: Job) => job.step("charge", decline, { tries: 1 });

test.each([
  ["the handler", (job: Job) => beforeFailingCleanup(() => lastTry(job))],
  ["an outer step", (job: Job) => job.step("pay", () => beforeFailingCleanup(() => lastTry(job)))],
  ["its step", (job: Job) => job.step("pay", () => beforeFailingCleanup(decline), { tries: 1 })],
])(
  "StepFailed makes a dead letter with both errors if a cleanup fails in %s",
  async (_, handler) => {
    captureWarnings();
    const { db, isDead } = await workOnce(handler);
    expect(isDead).toBe(true);
    const [letter] = await Array.fromAsync(db.queue(`steps ${queues}.dead`).items("ready"));
    expect(letter?.error).toMatch(BOTH);
  },
);

test("a result has its JSON form and type in the first run too", async () => {
  const job = (await (await pushed()).queue.pop()) as Job;
  const order = await job.step("order", () => Promise.resolve({ at: new Date(0), items: [1] }));
  expectTypeOf(order).toEqualTypeOf<{ at: string; items: number[] }>();
  expect(order).toEqual({ at: "1970-01-01T00:00:00.000Z", items: [1] });
  const missing = await job.step("missing", () => new Map<string, number>().get("k"));
  expectTypeOf(missing).toEqualTypeOf<number | null>();
  const chained = await job.step("chained", (tx) => tx.set("chained", ""));
  expectTypeOf(chained).toEqualTypeOf<null>();
  expect([missing, chained]).toEqual([null, null]);
});

test("the tx of a step commits only with the step, and its errors count its own calls", async () => {
  const { db, queue } = await pushed();
  const job = (await queue.pop()) as Job;
  const early = job.step("pay", (tx) => tx.add("paid", 1).commit());
  await expect(early).rejects.toThrow("commits when the step returns");
  const short = job.step("pay", (tx) => tx.add("paid", 1).take("no stock", 1));
  await expect(short).rejects.toMatchObject({ name: "Insufficient", call: 1 });
  let kept: Tx | undefined;
  await job.step("pay", (tx) => (kept = tx.add("paid", 1)));
  expect(() => kept?.add("paid", 1)).toThrow("over");
  expect(await db.counter("paid").get()).toBe(1n);
});

test("a signal without data has true, but one whose data is undefined is refused", async () => {
  const { db, queue, id } = await pushed();
  await expect(queue.signal(id, "approved", undefined)).rejects.toThrow(TypeError);
  expect(() => db.tx().signal(queue, id, "approved", undefined)).toThrow(TypeError);
  await db.tx().signal(queue.name, id, "approved", false).commit();
  await queue.signal(id, "approved");
  const job = (await queue.pop()) as Job;
  const first = await job.wait<boolean>("approved", 600);
  expect([first, await job.wait("approved", 600)]).toEqual([false, true]);
});

test.for([0, 1.5, NaN, Infinity, "3"])(
  "tries: %o fails the attempt, even if caught",
  async (tries) => {
    const work = vi.fn();
    const { item } = await workOnce((job) =>
      job.step("pay", work, { tries: tries as number }).catch(() => undefined),
    );
    expect([item?.error, work.mock.calls]).toEqual([
      expect.stringContaining("RangeError: tries"),
      [],
    ]);
  },
);

test("an early error fails the attempt, even if it is undefined and the handler catches it", async () => {
  const work = vi.fn().mockRejectedValue(undefined);
  const { item, steps } = await workOnce((job) =>
    job.step("pay", work, { tries: 2 }).catch(() => undefined),
  );
  expect([item?.state, steps]).toEqual(["delayed", ["#try 1 pay"]]);
});

test("StepFailed waits for a running step, also when a later run repeats it", async () => {
  captureWarnings();
  const { queue } = await pushed();
  for (const run of ["first", "later"]) {
    const job = (await queue.pop()) as Job;
    let isBooked = false;
    const hotel = job.step("hotel", decline, { tries: 1 });
    const flight = job.step(`${run} flight`, async () => (isBooked = await setTimeout(50, true)));
    await expect(Promise.all([hotel, flight])).rejects.toThrow(new StepFailed("Error: declined"));
    expect(isBooked).toBe(true);
    await job.step(`${run} undo`, () => 1);
    await job.nack();
  }
});

test("a step that awaits a failed neighbour is released by the job's timeout", async () => {
  captureWarnings();
  const { queue } = await pushed();
  const [stop, [ended, end]] = [new AbortController(), latch()];
  async function handler(job: Job): Promise<void> {
    const price = job.step("price", decline, { tries: 1 });
    await Promise.allSettled([price, job.step("pay", () => price)]).finally(end);
  }
  const onError = () => stop.abort();
  await Promise.all([
    queue.work(handler, { jobTimeout: 0.5, signal: stop.signal, onError }),
    ended,
  ]);
});

test("the handler continues after a step whose inner step has used up its tries", async () => {
  captureWarnings();
  const { steps } = await workOnce(async (job) => {
    const trip = () => job.step("hotel", () => job.step("room", decline));
    await expect(job.step("trip", trip, { tries: 1 })).rejects.toThrow(StepFailed);
    await job.step("tour", () => job.step("guide", decline, { tries: 1 }).catch(String));
    await job.sleep("nap", 600);
  });
  expect(steps).toEqual(["#failed trip", "tour", "#sleep nap"]);
});

test("steps that begin side by side record a failure once, before their work", async () => {
  captureWarnings();
  const { queue, stepsOf } = await pushed();
  const job = (await queue.pop()) as Job;
  await job.step("pay", decline, { tries: 1 }).catch(String);
  const seen = await Promise.all([job.step("a", stepsOf), job.step("b", stepsOf)]);
  expect(seen.map((steps) => steps?.[0])).toEqual(["#failed pay", "#failed pay"]);
});

test.for([undefined, 1])(
  "an inner step with tries: %s may fail after its outer step has failed for good",
  async (tries) => {
    captureWarnings();
    const { steps } = await workOnce(async (job) => {
      const car = () => job.step("car", () => setImmediate().then(decline), { tries });
      const trip = () => Promise.all([job.step("hotel", decline), job.step("drive", car)]);
      await expect(job.step("trip", trip, { tries: 1 })).rejects.toThrow(StepFailed);
      await job.sleep("nap", 600);
    });
    expect(steps).toEqual(["#failed trip", "#sleep nap"]);
  },
);

test.for([
  [1, true],
  [2, false],
] as const)(
  "steps with tries: %d that are awaited one after the other do not end the process",
  async ([tries, dies]) => {
    captureWarnings();
    const { isDead } = await workOnce(async (job) => {
      const slow = job.step("flight", () => setTimeout(50).then(decline), { tries });
      const quick = ["car", "hotel"].map((name) => job.step(name, decline, { tries }));
      for (const step of [slow, ...quick]) await step;
    });
    expect(isDead).toBe(dies);
  },
);

test.for([
  ["has finished", "dead"],
  ["has failed", "delayed"],
  ["was refused after a neighbour's error", "delayed"],
  ["was refused at a stop", "ready"],
])("StepFailed is thrown again after an undo that %s", async ([undo, state]) => {
  captureWarnings();
  const { errors, item, isDead } = await workOnce(async (job, stop) => {
    const pay = job.step("pay", decline, { tries: 1 });
    const book = () => undo?.includes("neighbour") && setImmediate().then(decline);
    await Promise.allSettled([pay, job.step("book", book, { tries: 2 })]);
    if (state === "ready") stop();
    await Promise.allSettled([job.step("undo", () => undo === "has failed" && decline())]);
    await pay;
  });
  expect([isDead ? "dead" : item?.state, errors.length]).toEqual([state, +(state !== "ready")]);
});

test("a failure of an earlier run makes a dead letter too, if the handler lets it pass", async () => {
  captureWarnings();
  const { db, queue } = await pushed();
  const pay = (job: Job) => job.step("pay", decline, { tries: 1 });
  const job = (await queue.pop()) as Job;
  await pay(job).catch(() => job.step("undo", () => 1));
  await job.nack();
  const stop = new AbortController();
  await queue.work(pay, { signal: stop.signal, onError: () => stop.abort() });
  expect((await db.queue(`${queue.name}.dead`).length()).ready).toBe(1);
});

test("an error at a stop uses no try and no attempt, since the stop may have caused it", async () => {
  const warnings = captureWarnings();
  const { errors, item, steps } = await workOnce((job, stop) =>
    job.step("pay", () => (stop(), decline()), { tries: 1 }),
  );
  expect([errors, item?.state, item?.attempts, steps]).toEqual([[], "ready", 0, undefined]);
  expect(warnings()).toEqual([expect.stringContaining("declined")]);
});

test("a mistake in a signal by key does not pass for an ended job", async () => {
  const { queue } = await pushed();
  await expect(queue.signalByKey("9", "paid", undefined)).rejects.toThrow(TypeError);
  await expect(queue.signalByKey(undefined as never, "paid")).rejects.toThrow(TypeError);
  await expect(queue.signalByKey({ id: 9 } as never, "paid")).rejects.toThrow(TypeError);
});

test("a step that gives up after the loss of its lease has not failed for good", async () => {
  const job = (await (await pushed()).queue.pop()) as Job;
  const step = job.step("pay", () => {
    job._attempt.lease.lose(new InsiError("an outage"));
    throw new StepFailed("declined");
  });
  await expect(step).rejects.toThrow("step 'pay' was interrupted");
  await expect(job.ack()).rejects.toThrow("interrupted");
});

type Combine = (calls: Promise<unknown>[]) => Promise<unknown>;

test.for<[string, Combine]>([
  ["all", (calls) => Promise.all(calls)],
  ["allSettled", (calls) => Promise.allSettled(calls)],
  ["race", (calls) => Promise.race(calls)],
  ["any", (calls) => Promise.any(calls)],
])("after a stop has refused a step, no outcome reaches Promise.%s", async ([, combine]) => {
  const [warnings, reached] = [captureWarnings(), vi.fn()];
  const { errors, item, steps } = await workOnce(async (job, stop) => {
    const running = [
      job.step("mail", () => setImmediate()),
      job.step("pay", () => setImmediate().then(decline)),
      job.step("book", () => setImmediate().then(decline), { tries: 1 }),
    ];
    stop();
    await combine([...running, job.step("ship", reached)]).finally(reached);
  });
  expect([errors, reached.mock.calls, steps]).toEqual([[], [], ["mail"]]);
  expect(item).toMatchObject({ state: "ready", attempts: 0 });
  expect(warnings()).toEqual(Array(2).fill(expect.stringContaining("declined")));
});

test("a running step finishes its inner ones after a stop has refused its neighbour", async () => {
  const { steps } = await workOnce(async (job, stop) => {
    const outer = job.step("outer", () => setImmediate().then(() => job.step("inner", () => 1)));
    stop();
    await Promise.all([outer, job.step("next", () => 1)]);
  });
  expect(steps).toEqual(["inner", "outer"]);
});

test("a step that swallows the error of an inner one at a stop is not recorded", async () => {
  const { item, steps } = await workOnce((job, stop) =>
    job.step("trip", () => job.step("book", () => (stop(), decline()), { tries: 1 }).catch(String)),
  );
  expect([item?.state, item?.attempts, steps]).toEqual(["ready", 0, undefined]);
});

test.for(["returns", "acknowledges"])(
  "a handler that %s without awaiting a step that a stop has refused keeps its job",
  async (way) => {
    const { item } = await workOnce(async (job, stop) => {
      stop();
      void job.step("mail", () => 1);
      if (way === "acknowledges") await job.ack();
    });
    expect(item).toMatchObject({ state: "ready", attempts: 0 });
  },
);

test("a stop releases the run's locks after its running steps, and ends its heartbeat", async () => {
  let beat = () => Promise.resolve();
  const { db, item, steps } = await workOnce(async (job, stop, db) => {
    beat = () => job.extend(600);
    await using lock = await db.lock("of a run");
    const running = job.step("book", () => setTimeout(50).then(() => lock.lost.throwIfAborted()));
    stop();
    await Promise.all([running, job.step("ship", () => 1)]);
  });
  await beat();
  expect(await Array.fromAsync(db.locks("of a run"))).toEqual([]);
  const job = await db.queue(`steps ${queues}`).pop();
  expect([job?.id, steps]).toEqual([item?.id, ["book"]]);
});

test("a running step may still fail its job after a stop has refused another", async () => {
  const { isDead } = await workOnce(async (job, stop) => {
    const [isScreening, beginScreening] = latch();
    const verdict = isScreening.then(() => job.fail("fraud")); // outside the step's async context
    const screen = job.step("screen", () => (beginScreening(), verdict));
    stop();
    await Promise.all([screen, job.step("ship", () => 1)]);
  });
  expect(isDead).toBe(true);
});

test.for(["postpone", "fail"])(
  "%s inside a step is not reported as a failed attempt",
  async (way) => {
    const { errors, item, steps, isDead } = await workOnce((job) =>
      job.step("poll", () => (way === "fail" ? job.fail("fraud") : job.postpone(600))),
    );
    expect([errors, steps, isDead]).toEqual([[], undefined, way === "fail"]);
    expect(item?.attempts).toBe(isDead ? undefined : 0);
  },
);

test("a retry loop that gives up still reaches the end of its handler", async () => {
  const { item } = await workOnce(async (job) => {
    for (let rounds = 0; rounds < 100; rounds++) {
      await job
        .step("pay", () => 1)
        .then(() => job.step("ship", decline))
        .catch(String);
    }
    await job.postpone(600);
  });
  expect(item).toMatchObject({ state: "delayed", attempts: 0 });
});

test("what JSON would empty may pass unread, but throws when it is read", async () => {
  class Order {
    id = 9;
  }
  const { errors, item } = await workOnce(async (job) => {
    const response = await job.step("outer", () => job.step("notify", () => new Response()));
    expectTypeOf(response).toBeUnknown();
    expect(() => (response as Response).ok).toThrow("cannot store the type Response");
    const { id, error } = await job.step("pay", () => ({ id: 7, error: new Error("declined") }));
    expect(() => error instanceof Error).toThrow("cannot store the type Error");
    const whole = await job.step("load", () => [new Order(), {}, Object.create(null) as object]);
    expect([id, whole]).toEqual([7, [{ id: 9 }, {}, {}]]);
    return response;
  });
  expect([errors, item]).toEqual([[], undefined]);
});

test("a Response of 400 or more is the error of its step, wherever the result has it", async () => {
  const refusal = new Response("", { status: 400 });
  for (const result of [refusal, [new Response(), { refusal }]]) {
    const { item, steps } = await workOnce((job) => job.step("notify", () => result));
    expect(item?.error).toMatch(/^.*status 400[^]*\nIn step 'notify'$/);
    expect([item?.state, steps]).toEqual(["delayed", undefined]);
  }
});

test("options in the place of a signal's data are refused", async () => {
  const { queue, id } = await pushed();
  await queue.signal(id, "paid", { unique: "event 7", amount: 9 });
  await queue.signal(id, "paid", { unique: "event 7" }, {});
  await expect(queue.signal(id, "paid", { unique: "event 7" })).rejects.toThrow("{ unique }");
});

test.for([
  [Date.now() / 1000 + 60, 1],
  [Date.now() + 60_000, 1],
  [365 * 86400, 0],
  [Number.MAX_SAFE_INTEGER, 0],
] as const)("a sleep of %d seconds gets %d warnings of a timestamp", async ([seconds, count]) => {
  const warnings = captureWarnings();
  const { item } = await workOnce((job) => job.sleep("nap", seconds));
  expect(item?.state).toBe("delayed");
  expect(warnings()).toEqual(Array(count).fill(expect.stringContaining("timestamp")));
});
