// What is wrong with the network, and with the clock of the chosen node.
import type { Model } from '../state/model.js';

interface Slider {
  name: string;
  unit: string;
  max: number;
  step: number;
  value: number;
  set(value: number): string;
}

export const Weather = ({ model }: { model: Model }) => {
  const setting = model.setting.value;
  const of = (all: readonly [number, number][] | undefined): number => all?.find(([node]) => node === 0)?.[1] ?? 0;
  const node = model.chosen.value ?? 1;
  const skewMs = model.alive.value.find(({ number }) => number === node)?.skewMs ?? 0;
  const sliders: Slider[] = [
    { name: 'Max network delay', unit: 'ms', max: 600, step: 10, value: of(setting?.delays), set: (value) => `delay ${value}` },
    { name: 'Packet loss', unit: '%', max: 60, step: 1, value: of(setting?.drops) / 10, set: (value) => `drop ${value * 10}` },
    { name: `Node ${node} clock skew`, unit: 'ms', max: 5000, step: 100, value: skewMs, set: (value) => `skew ${node} ${value}` },
  ];
  return (
    <section class="weather">
      <h2>Network and clock faults</h2>
      {sliders.map(({ name, unit, max, step, value, set }) => (
        <label key={name}>
          <span class="small">{name}</span>
          <input type="range" min={0} max={max} step={step} value={value} aria-valuetext={`${value} ${unit}`} onChange={(event) => { void model.act(set(event.currentTarget.valueAsNumber)); }} />
          <output class="small soft">{value} {unit}</output>
        </label>
      ))}
    </section>
  );
};
