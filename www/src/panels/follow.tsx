// The way of a request: EXPLAIN, drawn.
import { useEffect, useRef, useState } from 'preact/hooks';
import { endOf, nameOf, SpaceTime } from '../follow/space-time.js';
import { stepsOf } from '../follow/steps.js';
import { follow, type Hop, type Verb, type Way, type Wish } from '../follow/way.js';
import { Choice } from '../parts/choice.js';
import { Icon } from '../parts/icon.js';
import { textOfStep, textOfValue } from '../source/explained.js';
import type { Model } from '../state/model.js';

const VERBS: readonly [Verb, string][] = [['SET', 'SET'], ['GET', 'GET'], ['DEL', 'DEL']];
/** How long the way is shown for, however short it was. */
const PLAY_MS = 6000;

const calm = matchMedia('(prefers-reduced-motion: reduce)');

/** Moves from the beginning to the end, unless somebody takes hold of it. */
const usePlay = (way: Way | undefined): [number, (untilMs: number) => void, boolean, () => void] => {
  const [untilMs, setUntil] = useState(0);
  const [isPlaying, setPlaying] = useState(false);
  const at = useRef({ untilMs: 0, timer: 0 });
  const show = (untilMs: number): void => {
    at.current.untilMs = untilMs;
    setUntil(untilMs);
  };
  const hold = (): void => {
    cancelAnimationFrame(at.current.timer);
    setPlaying(false);
  };
  const play = (way: Way): void => {
    const [begun, begunMs, endMs] = [performance.now(), at.current.untilMs, endOf(way)];
    setPlaying(true);
    at.current.timer = requestAnimationFrame(function move(now) {
      show(Math.min(endMs, begunMs + (Math.max(0, now - begun) / PLAY_MS) * endMs));
      if (at.current.untilMs < endMs) at.current.timer = requestAnimationFrame(move);
      else setPlaying(false);
    });
  };
  useEffect(() => {
    if (!way) return undefined;
    show(calm.matches ? endOf(way) : 0);
    if (!calm.matches) play(way);
    return hold;
  }, [way]);
  const scrub = (untilMs: number): void => {
    hold();
    show(untilMs);
  };
  const toggle = (): void => {
    if (isPlaying) return hold();
    if (!way) return undefined;
    if (at.current.untilMs >= endOf(way)) show(0);
    return play(way);
  };
  return [untilMs, scrub, isPlaying, toggle];
};

const Decoded = ({ hop }: { hop: Hop }) => (
  <section class="decoded small" aria-label="Message">
    <h2>{nameOf(hop)}: node {hop.from} to node {hop.to}</h2>
    {hop.packet?.messages.map((message, place) => (
      <dl key={place} class="mono">
        <div><dt>{message.kind}</dt><dd>range {message.range}, term {message.term}</dd></div>
        {message.fields.map(([name, text], at) => <div key={at}><dt>{name}</dt><dd>{text}</dd></div>)}
      </dl>
    )) ?? <p class="soft">This message is no longer available: only recent packets are kept.</p>}
  </section>
);

const Shown = ({ way }: { way: Way }) => {
  const [untilMs, scrub, isPlaying, toggle] = usePlay(way);
  const [hop, setHop] = useState<Hop>();
  useEffect(() => { setHop(undefined); }, [way]);
  const steps = stepsOf(way);
  return (
    <>
      <ol class="way">
        {steps.map(({ name, says, afterMs }) => (
          <li key={name} class={afterMs <= untilMs ? 'done' : ''}>
            <b>{name}</b>
            <span>{says}</span>
            <span class="small soft at">{afterMs > 0 ? `${afterMs.toFixed(afterMs < 10 ? 1 : 0)} ms` : ''}</span>
          </li>
        ))}
      </ol>
      <div class="scrub">
        <button type="button" class="button small" onClick={toggle} aria-label={isPlaying ? 'Pause playback' : 'Play'}>
          <Icon name={isPlaying ? 'pause' : 'play'} />
        </button>
        <input type="range" aria-label="Timeline" min={0} max={Math.ceil(endOf(way) * 10) / 10} step={0.1} value={untilMs} onInput={(event) => { scrub(event.currentTarget.valueAsNumber); }} />
        <output class="small soft">{untilMs.toFixed(0)} ms</output>
      </div>
      <SpaceTime way={way} untilMs={untilMs} chosen={hop} onChoose={setHop} />
      {hop ? <Decoded hop={hop} /> : (
        <p class="small soft">Select an arrow to see the message and its term, a number that increases with every election in the range.</p>
      )}
      {way.explained.value && (
        <section class="layers">
          <h2>Read path for this key on node {way.master || 1}</h2>
          <ol class="small" tabIndex={0}>
            {way.explained.steps.map((step, place) => <li key={place}>{textOfStep(step)}</li>)}
            <li>{textOfValue(way.explained.value)}</li>
          </ol>
        </section>
      )}
    </>
  );
};

export const Follow = ({ model }: { model: Model }) => {
  // Not one of the keys that the ring's own clients write, `user:000` and so on: it would not be there for long.
  const [wish, setWish] = useState<Wish>({ verb: 'SET', key: 'my:name', value: 'Alex', node: 1 });
  const [way, setWay] = useState<Way>();
  const [isUnderWay, setUnderWay] = useState(false);
  const change = (part: Partial<Wish>): void => { setWish({ ...wish, ...part }); };
  const send = async (event?: Event): Promise<void> => {
    event?.preventDefault();
    setUnderWay(true);
    if (model.pace.peek().isPaused) model.pause(false);
    try {
      const found = await follow(model.source, model.session, wish, model.quorum.peek()[1]);
      setWay(found);
      model.marked.value = found.range;
    } catch (error) {
      model.notice.value = (error as Error).message;
    } finally {
      setUnderWay(false);
    }
  };
  useEffect(() => () => { model.marked.value = undefined; }, [model]);
  return (
    <>
      <h1>Follow a request</h1>
      <form class="wish" onSubmit={(event) => { void send(event); }}>
        <Choice name="Operation" options={VERBS} value={wish.verb} onChange={(verb) => { change({ verb }); }} />
        <label>
          <span class="small soft">Key</span>
          <input class="field mono" required value={wish.key} onInput={(event) => { change({ key: event.currentTarget.value }); }} />
        </label>
        {wish.verb === 'SET' && (
          <label>
            <span class="small soft">Value</span>
            <input class="field mono" value={wish.value} onInput={(event) => { change({ value: event.currentTarget.value }); }} />
          </label>
        )}
        <label class="via">
          <span class="small soft">Node</span>
          <select class="field" value={wish.node} onChange={(event) => { change({ node: Number(event.currentTarget.value) }); }}>
            {model.alive.value.map(({ number }) => <option key={number} value={number}>{number}</option>)}
          </select>
        </label>
        <button type="submit" class="button primary" disabled={isUnderWay || !model.isOpen.value}>{isUnderWay ? '…' : 'Send'}</button>
      </form>
      {way ? <Shown way={way} /> : (
        <p class="soft">Send a request to any node and follow it: from the key’s hash to its range, to that range’s leader and followers, and back to the client.</p>
      )}
    </>
  );
};
