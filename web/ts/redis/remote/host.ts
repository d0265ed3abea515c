// Runs an engine for the page that owns it and for that page's guests, in a worker or in the page itself.
import type { Platform } from '../../platform/platform.js';
import { clearTimeout, setTimeout } from '../../platform/timers.js';
import { buffersOf } from '../../remote/wire.js';
import { isStorageLoss, TrilithError } from '../../store/errors.js';
import type { EngineSettings } from '../../store/options.js';
import type { Member } from '../../tabs/election.js';
import { Engine } from '../engine.js';
import { Dispatcher } from './dispatcher.js';
import { channelOf, type ClientFrame, type FromHost, type Port, type ToGuest, type ToHost } from './protocol.js';

/** How long a guest that does not respond can delay the owner's close. */
const DRAIN_TIMEOUT_MS = 5_000;

interface Guest {
  dispatcher: Dispatcher;
  post(message: ToGuest): void;
  remove(): void;
}

class Host {
  readonly #engine: Engine;
  readonly #settings: EngineSettings;
  readonly #port: Port;
  readonly #owner: Dispatcher;
  readonly #guests = new Map<Member, Guest>();
  #isStopping = false;

  constructor(engine: Engine, settings: EngineSettings, port: Port) {
    this.#engine = engine;
    this.#settings = settings;
    this.#port = port;
    this.#owner = new Dispatcher(engine, (frames) => { port.postMessage({ frames } satisfies FromHost, buffersOf(frames.flat())); });
  }

  receive(message: ToHost): void {
    if ('frames' in message) this.#owner.receive(message.frames);
    else if ('probe' in message) void this.#answerProbe();
    else if ('dismiss' in message) this.#guests.get(message.dismiss)?.remove();
    else if ('stop' in message) void this.#stop();
    else if (!this.#isStopping) this.#admit(message.owner, message.admit);
  }

  /** Settles as the engine does. */
  async run(): Promise<void> {
    try {
      await this.#engine.closed;
      if (this.#isStopping) return;
      for (const guest of this.#guests.values()) {
        guest.dispatcher.flush();
        guest.post({ shutdown: true });
      }
    } catch (error) {
      // After any other failure, the next owner serves the guests.
      if (isStorageLoss(error)) for (const guest of this.#guests.values()) guest.post({ shutdown: true, error: error.plain() });
      throw error;
    } finally {
      this.#isStopping = true;
      this.#owner.destroy();
      for (const guest of this.#guests.values()) guest.remove();
    }
  }

  async #answerProbe(): Promise<void> {
    this.#port.postMessage({ alive: await this.#engine.ownership.confirm() } satisfies FromHost, []);
  }

  #admit(owner: Member, member: Member): void {
    this.#guests.get(member)?.remove();
    const channel = channelOf(owner, member);
    const post = (message: ToGuest): void => { channel.postMessage(message); };
    const dispatcher = new Dispatcher(this.#engine, (frames) => { post({ frames }); });
    const remove = (): void => {
      this.#guests.delete(member);
      dispatcher.destroy();
      channel.close();
    };
    this.#guests.set(member, { dispatcher, post, remove });
    channel.onmessage = ({ data }: MessageEvent<ClientFrame[]>) => { dispatcher.receive(data); };
    post({ welcome: true, durability: this.#settings.durability });
  }

  async #stop(): Promise<void> {
    this.#isStopping = true;
    const timer = setTimeout(() => { for (const guest of this.#guests.values()) guest.remove(); }, DRAIN_TIMEOUT_MS);
    await Promise.all([...this.#guests.values()].map(({ dispatcher }) => dispatcher.drain()));
    clearTimeout(timer);
    this.#engine.stop();
  }
}

/** Opens an engine and serves it until it closes or `signal` terminates it. Errors are reported on the port. */
export const runHost = async (port: Port, platform: Platform, settings: EngineSettings, signal?: AbortSignal): Promise<void> => {
  const post = (message: FromHost): void => { port.postMessage(message, []); };
  try {
    const engine = await Engine.open(platform, settings, signal);
    const host = new Host(engine, settings, port);
    port.onmessage = ({ data }: MessageEvent<ToHost>) => { host.receive(data); };
    post({ opened: true, identity: engine.ownership.identity });
    await host.run();
    post({ closed: true });
  } catch (error) {
    post({ closed: true, error: TrilithError.from(error).plain() });
  }
};
