/**
 * The base class of the objects that applications hold.
 *
 * Vue wraps state in proxies, through which methods cannot reach private fields. It leaves objects with a tag alone, as it
 * does those of the platform.
 */
export class Opaque {
  get [Symbol.toStringTag](): string {
    return 'Trilith';
  }
}
