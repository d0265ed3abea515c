// The platform's own globals, also where a test environment has faked or removed them.

interface NodeModules {
  fs: { readFileSync(path: URL): Uint8Array };
  timers: object;
  util: object;
  worker_threads: object;
}

/** Returns one of Node's modules, or `undefined` on other platforms. Bundlers do not see this as an import. */
export const nodeModule = <Name extends keyof NodeModules>(name: Name): NodeModules[Name] | undefined => {
  const { process } = globalThis as { process?: { getBuiltinModule?(name: string): unknown } };
  return process?.getBuiltinModule?.(name) as NodeModules[Name] | undefined;
};

/** A fake of @sinonjs/fake-timers, which Jest and Vitest use. Its clock has the original of `name` as `_name`. */
interface Fake {
  clock?: Record<string, unknown>;
}

export const isFake = (value: unknown): boolean => (value as Fake | undefined)?.clock !== undefined;

/** Returns a global, or its original if it is a fake. If it is missing, as in jsdom, it comes from one of Node's modules. */
export const builtin = <Name extends keyof typeof globalThis>(name: Name, module?: keyof NodeModules): (typeof globalThis)[Name] => {
  const scope: object | undefined = globalThis[name] === undefined && module ? nodeModule(module) : globalThis;
  const value = (scope as Record<string, Fake | undefined> | undefined)?.[name];
  return (value?.clock?.[`_${name}`] ?? value) as (typeof globalThis)[Name];
};

export const TextEncoder = /* @__PURE__ */ builtin('TextEncoder', 'util');
export const TextDecoder = /* @__PURE__ */ builtin('TextDecoder', 'util');
