import { guard } from "./arguments.js";
import { download } from "./blobs.js";
import { OutcomeUnknown } from "./errors.js";
import { checkValue } from "./options.js";
import { post, type CallOptions, type Transport } from "./net/transport.js";
import type { Seconds } from "./time.js";

export type Right = "read" | "write" | "publish" | "subscribe";

export interface CreateKeyOptions extends CallOptions {
  /**
   * The id of a key or scope whose data the new key shares. A key also passes on the restrictions
   * that you leave out. Default: a new, empty scope.
   */
  scope?: string | undefined;
  /** Default: all four. */
  rights?: readonly Right[] | undefined;
  /** The key can use only keys and topics that begin with this. */
  prefix?: string | undefined;
  /** The seconds until the cluster revokes the key. */
  expiresIn?: Seconds | undefined;
  /** The limits that a new scope has from its first moment. */
  limits?: Partial<Limits> | undefined;
}

export interface TokenOptions extends CallOptions {
  /** A token needs `rights` and `prefix`, or else `topics` or `all`. */
  rights?: readonly Right[] | undefined;
  /** The token can use only keys and topics that begin with this. */
  prefix?: string | undefined;
  /** It can only subscribe, and only to these topics, or prefixes followed by `*`. */
  topics?: readonly string[] | undefined;
  /** `rights` and `prefix` are those of the API key, if you leave them out. */
  all?: boolean;
  /** Names the visitor in audit lines. All tokens of a subject share their limits. */
  subject?: string;
  limits?: TokenLimits;
}

/** What the visitor of a token may use at each node. */
export interface TokenLimits {
  subscribers?: number;
  requestsPerSecond?: number;
}

export interface Token {
  token: string;
  expiresAt: Date;
}

export interface ApiKey {
  /** Is null for a scope that has no keys left. */
  id: string | null;
  keyName: string;
  scope: string;
  rights: Right[];
  prefix?: string | null;
  aliasOf?: string;
  createdAt: string;
  expiresAt?: string | null;
  lastUsedAt: string | null;
}

/** The limits of a scope. `null` means no limit. */
export type Limits = Record<keyof Use | "requestsPerSecond", number | null>;

export type Use = Record<
  "valueBytes" | "cacheBytes" | "queueBytes" | "blobBytes" | "eventBytes" | "subscribers",
  number
>;

/** Members and the cluster also have the other fields of the HTTP API, in camelCase. */
export interface Member extends Record<string, unknown> {
  id: string;
  raftAddress: string;
  httpAddress: string;
  role: string;
  state: string;
  lag: number;
  version: string | null;
}

export interface Cluster extends Record<string, unknown> {
  clusterId: string;
  /** Is empty if the node knows no leader. */
  leader: string;
  term: number;
  level: number | null;
  members: Member[];
}

/** A node answers a change of its cluster within nine seconds. */
const CHANGE_PATIENCE = 12;

const KEY_RESTRICTIONS = ["rights", "prefix", "expiresIn"];
const NOT_RESTRICTING = ["undefined", "null", "function", "symbol"];

/** A plain copy of options, in which these may also be getters or inherited. */
function copyOf<Options extends object>(options: Options, names: readonly string[]): Options {
  const copy = { ...options };
  for (const name of names.filter((name) => !(name in copy))) {
    const value: unknown = Reflect.get(options, name);
    if (value !== undefined || name in options) Object.assign(copy, { [name]: value });
  }
  return copy;
}

/**
 * JSON would drop what a failed lookup returns, and so allow more than was meant. That can be a
 * function, too: `folders[user]` finds one if the user's name is "constructor".
 */
function refuseMissing(options: object, names: readonly string[]): void {
  for (const [name, value] of Object.entries(options)) {
    const found = value === null ? "null" : typeof value;
    if (!names.includes(name) || !NOT_RESTRICTING.includes(found)) continue;
    throw new TypeError(
      `${name} is ${found}, and would restrict nothing; leave it out to mean that`,
    );
  }
}

function camelCase(json: unknown): unknown {
  if (Array.isArray(json)) return json.map(camelCase);
  if (typeof json !== "object" || json === null) return json;
  const rename = (name: string) => name.replace(/_(.)/g, (_, first: string) => first.toUpperCase());
  return Object.fromEntries(Object.entries(json).map(([k, v]) => [rename(k), camelCase(v)]));
}

function limitFields(limits: Partial<Limits>): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (const [name, limit] of Object.entries(limits)) {
    fields[name.replace(/[A-Z]/g, (first) => `_${first.toLowerCase()}`)] = limit;
  }
  return checkNumbers(fields);
}

/** JSON would turn NaN into null, which means no limit. */
function checkNumbers<Fields extends object>(fields: Fields): Fields {
  const [broken] = Object.entries(fields).find(([, value]) => Number.isNaN(value)) ?? [];
  if (broken) throw new RangeError(`${broken} cannot be NaN`);
  return fields;
}

function tokenLimitFields(given: TokenLimits): Record<string, unknown> {
  const limits = copyOf(given, ["subscribers", "requestsPerSecond"]);
  refuseMissing(limits, Object.keys(limits));
  return limitFields(limits);
}

export async function createToken(
  transport: Transport,
  expiresIn: number,
  options: TokenOptions | undefined,
): Promise<Token> {
  const names = ["rights", "prefix", "topics", "all", "subject", "limits", "signal"];
  const { signal, ...fields } = copyOf(options ?? {}, names);
  refuseMissing(fields, Object.keys(fields));
  const limits = fields.limits && tokenLimitFields(fields.limits);
  // The server refuses an unknown option. To drop it could give the token more than was meant.
  const request = post("/token", { ...fields, limits, expires_in: expiresIn }, { keyed: false });
  type Body = { token: string; expires_at: string };
  const { body } = await transport.send<Body>(request, { effect: "none", signal });
  return { token: body.token, expiresAt: new Date(body.expires_at) };
}

/** The calls of the root token. Its writes are not repeated after an unknown outcome. */
export class Admin {
  readonly #transport: Transport;
  #lastCreation: Promise<unknown> = Promise.resolve();

  /** @internal */
  constructor(transport: Transport) {
    this.#transport = transport;
  }

  /**
   * Creates an API key. No other call ever shows `key`. Beside `scope`, a restriction
   * cannot be undefined or null. A browser may resend the request, so there the call takes its key
   * back if another one of that name has appeared meanwhile.
   */
  async createKey(name: string, options?: CreateKeyOptions): Promise<{ id: string; key: string }> {
    const names = [...KEY_RESTRICTIONS, "scope", "limits", "signal"];
    const given = copyOf(options ?? {}, names);
    if (given.expiresIn) given.expiresIn = checkValue("expiresIn", given.expiresIn) as number;
    if (typeof (given.expiresIn ?? 0) !== "number") throw new TypeError("expiresIn takes seconds");
    if (given.scope) refuseMissing(given, KEY_RESTRICTIONS);
    // The server refuses an unknown option. To drop it could give the key more than was meant.
    const { signal, expiresIn, limits, ...others } = given;
    const fields = {
      ...others,
      key_name: name,
      expires_in: expiresIn,
      limits: limits ? limitFields(limits) : undefined,
    };
    const create = async () => {
      const created = await this.#write("/admin/api/create", fields, { signal });
      const { id, key } = created as { id: string; key: string };
      return { id, key };
    };
    if (!this.#transport.resends) return create();

    // A browser may send the request twice. The key that is known here can safely be taken back.
    const createOnce = async () => {
      const before = await this.#idsOf(name, signal);
      const created = await create();
      try {
        const after = await this.#idsOf(name, signal);
        if (after.every((id) => id === created.id || before.includes(id))) return created;
        if (others.scope) await this.revokeKey(created.id);
        else await this.deleteKey(created.id, { data: true });
      } catch (cause) {
        throw new OutcomeUnknown(`the key '${name}' may have been created twice`, { cause });
      }
      throw new OutcomeUnknown(`a key '${name}' was created, but its response may be lost`);
    };
    return (this.#lastCreation = this.#lastCreation.then(createOnce, createOnce));
  }

  async *listKeys(options?: CallOptions): AsyncGenerator<ApiKey, void> {
    for await (const key of this.#transport.list("/admin/api/list", {}, options)) {
      yield camelCase(key) as ApiKey;
    }
  }

  /** Ends an API key, and keeps its data. */
  async revokeKey(id: string, options?: CallOptions): Promise<void> {
    await this.#write("/admin/api/revoke", { id }, options);
  }

  /** Deletes the data of an API key's scope, and all its keys. */
  async deleteKey(id: string, options: CallOptions & { data: true }): Promise<void> {
    if ((options as { data?: unknown } | undefined)?.data !== true) {
      throw new TypeError(
        "deleteKey deletes the tenant's data; pass { data: true }, or use revokeKey",
      );
    }
    await this.#write("/admin/api/delete", { id, data: true }, options);
  }

  /** The limits and the use of a scope. Any API key may ask for its own, without `scope`. */
  async limits(scope?: string, options?: CallOptions): Promise<{ limits: Limits; use: Use }> {
    const body = await this.#transport.read("/limits", { scope }, options);
    return camelCase(body) as { limits: Limits; use: Use };
  }

  /** Changes these limits of a scope, which is named by its id or that of one of its keys. */
  async setLimits(scope: string, limits: Partial<Limits>, options?: CallOptions): Promise<void> {
    await this.#write("/admin/limits", { scope, ...limitFields(limits) }, options);
  }

  async cluster(options?: CallOptions): Promise<Cluster> {
    return camelCase(await this.#transport.read("/admin/cluster", {}, options)) as Cluster;
  }

  /** Adds a node to the cluster. */
  async join(id: string, raftAddress: string, options?: CallOptions): Promise<void> {
    await this.#write("/admin/cluster/join", { id, raft_address: raftAddress }, options);
  }

  /** Removes a node from the cluster. */
  async remove(id: string, options?: CallOptions): Promise<void> {
    await this.#write("/admin/cluster/remove", { id }, options);
  }

  /** Makes a node the leader. */
  async transfer(id: string, options?: CallOptions): Promise<void> {
    await this.#write("/admin/cluster/transfer", { id }, options);
  }

  /** The state of the whole cluster, after minutes perhaps. The stream fails if it ends short. */
  async backup(options?: CallOptions): Promise<ReadableStream<Uint8Array>> {
    const policy = { signal: options?.signal, patience: Infinity };
    return (await download(this.#transport, "/admin/backup", policy)).body;
  }

  async #idsOf(name: string, signal: AbortSignal | undefined): Promise<ApiKey["id"][]> {
    const ids = [];
    for await (const key of this.listKeys({ signal })) if (key.keyName === name) ids.push(key.id);
    return ids;
  }

  async #write(path: string, fields: object, options: CallOptions | undefined): Promise<unknown> {
    checkNumbers(fields);
    const patience = Math.min(CHANGE_PATIENCE, this.#transport.timeout);
    const policy = { effect: "once", signal: options?.signal, patience } as const;
    return (await this.#transport.send(post(path, fields, { keyed: false }), policy)).body;
  }

  static {
    guard(this, [
      "async createKey(name, options)",
      "listKeys({ signal })",
      "async revokeKey(id, { signal })",
      "async deleteKey(id, { data, signal })",
      "async limits(scope, { signal })",
      "async setLimits(scope, limits, { signal })",
      "async cluster({ signal })",
      "async join(id, raftAddress, { signal })",
      "async remove(id, { signal })",
      "async transfer(id, { signal })",
      "async backup({ signal })",
    ]);
  }
}
