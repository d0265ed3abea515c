// Time: pause, one step, how fast.
import type { Model } from '../state/model.js';
import { Icon } from '../parts/icon.js';

/** The slider is as long on its slow side as on its fast one: it moves the exponent. */
const SLOWEST = 0.02;
const FASTEST = 100;
const SPAN = Math.log10(FASTEST / SLOWEST);

const toSlider = (speed: number): number => Math.log10(speed / SLOWEST) / SPAN;
const toSpeed = (place: number): number => {
  const speed = SLOWEST * 10 ** (place * SPAN);
  return Number(speed.toPrecision(speed < 10 ? 1 : 2));
};

/** Below this share of what is wished, the machine is the limit, and the visitor is told. */
const SHORT = 0.85;

const shown = (speed: number): string => `${Number(speed.toPrecision(2))}×`;

export const TimeBar = ({ model }: { model: Model }) => {
  const { isPaused, wished, reached } = model.pace.value;
  const isShort = !isPaused && reached < wished * SHORT && wished > 0.5;
  const replay = model.replay.value;
  return (
    <div class="time-bar" role="group" aria-label="Simulation time">
      <button type="button" class="button small" aria-keyshortcuts="Space" onClick={() => { model.pause(!isPaused); }}>
        <Icon name={isPaused ? 'play' : 'pause'} />
        {isPaused ? 'Resume' : 'Pause'}
      </button>
      <button type="button" class="button small" disabled={!isPaused} aria-keyshortcuts="." onClick={() => { void model.source.step(); }}>
        <Icon name="step" />
        Step
      </button>
      <label class="speed">
        <span class="hidden">Speed</span>
        <input
          type="range"
          min={0}
          max={1}
          step={0.01}
          value={toSlider(wished)}
          aria-valuetext={`${shown(wished)} real time`}
          onInput={(event) => { model.speed(toSpeed(event.currentTarget.valueAsNumber)); }}
        />
      </label>
      <output class="small soft clock">
        <span class="speed-now">{isShort ? `${shown(reached)} (device limit)` : `${shown(wished)} real time`}</span>
        <span class="now">
          {(model.nowMs.value / 1000).toFixed(2)}
          {replay ? ` of ${(replay.endMs / 1000).toFixed(2)}` : ''} s
        </span>
      </output>
    </div>
  );
};
