// The ring as a picture, and the same nodes as buttons above it.
import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { counted } from '../parts/units.js';
import type { Frame, NodeNow } from '../source/frame.js';
import type { Source } from '../source/source.js';
import type { Model } from '../state/model.js';
import { nodeAngle, nodeRadius, NODES_AT, pointAt, sideOf, type Point } from './layout.js';
import { Painter } from './painter.js';
import { onTheme, readPalette } from './palette.js';
import { Scene } from './scene.js';

/** What the picture needs to know: a part of the demo's model, and of the console's. */
export interface Pictured extends Pick<Model, 'act' | 'alive' | 'chosen' | 'isOpen' | 'marked' | 'setting'> {
  readonly source: Pick<Source, 'can' | 'listen' | 'messageKinds'>;
}

/** Effects are over after so much; then a picture that does not change is not drawn again. */
const REST_MS = 1200;
/** A shorter line is a click that slipped. */
const CUT_MIN = 0.5;

const calm = matchMedia('(prefers-reduced-motion: reduce)');

/** Draws whenever there is something new, and gives the function that ends that. */
const draw = (canvas: HTMLCanvasElement, model: Pictured, cut: { line: [Point, Point] | undefined }): (() => void) => {
  const painter = new Painter(canvas, readPalette());
  const scene = new Scene();
  let frame: Frame | undefined;
  let busyUntil = 0;
  let timer = 0;
  const wake = (): void => { busyUntil = performance.now() + REST_MS; };
  const paint = (now: number): void => {
    timer = requestAnimationFrame(paint);
    if (!frame || now > busyUntil) return;
    painter.paint(scene, {
      frame,
      messageKinds: model.source.messageKinds,
      chosen: model.chosen.peek(),
      marked: model.marked.peek(),
      partition: model.setting.peek()?.partition ?? [],
      cut: cut.line,
      isCalm: calm.matches,
    }, now);
  };
  const sizes = new ResizeObserver(([entry]) => {
    painter.size(entry!.contentRect.width, Math.min(devicePixelRatio, 2));
    wake();
  });
  sizes.observe(canvas);
  const ends = [
    model.source.listen((newest, rows) => {
      frame = newest;
      scene.take(newest, rows, performance.now());
      wake();
    }),
    onTheme(() => {
      painter.palette = readPalette();
      wake();
    }),
    model.chosen.subscribe(wake),
    model.marked.subscribe(wake),
    model.setting.subscribe(wake),
    () => { sizes.disconnect(); },
    () => { cancelAnimationFrame(timer); },
  ];
  timer = requestAnimationFrame(paint);
  canvas.addEventListener('pointermove', wake);
  return () => { for (const end of ends) end(); };
};

const describe = ({ number, state, leads, holds }: NodeNow): string =>
  state === 'running' ? `Node ${number}, running, leads ${counted(leads, 'range')}, holds ${counted(holds, 'replica')}` : `Node ${number}, ${state}`;

const NodeButton = ({ model, node, place, count }: { model: Pictured; node: NodeNow; place: number; count: number }) => {
  const { x, y } = pointAt(nodeAngle(place, count), NODES_AT);
  const isChosen = model.chosen.value === node.number;
  return (
    <button
      type="button"
      class="node"
      style={{ '--x': x, '--y': y, '--size': `${nodeRadius(count) * 100 + 3}%` }}
      aria-pressed={isChosen}
      aria-label={describe(node)}
      title={describe(node)}
      onClick={() => { model.chosen.value = isChosen ? undefined : node.number; }}
    />
  );
};

export const Ring = ({ model, placeholder }: { model: Pictured; placeholder?: ComponentChildren }) => {
  const canvas = useRef<HTMLCanvasElement>(null);
  const cut = useRef<{ line: [Point, Point] | undefined }>({ line: undefined });
  useEffect(() => draw(canvas.current!, model, cut.current), [model]);

  const pointOf = (event: PointerEvent): Point => {
    const { left, top, width } = canvas.current!.getBoundingClientRect();
    return { x: ((event.clientX - left) / width) * 2 - 1, y: ((event.clientY - top) / width) * 2 - 1 };
  };
  const begin = (event: PointerEvent): void => {
    if (!model.source.can.break || event.pointerType === 'touch') return;
    canvas.current!.setPointerCapture(event.pointerId);
    cut.current.line = [pointOf(event), pointOf(event)];
  };
  const go = (event: PointerEvent): void => {
    if (cut.current.line) cut.current.line = [cut.current.line[0], pointOf(event)];
  };
  const end = (): void => {
    const { line } = cut.current;
    cut.current.line = undefined;
    if (!line || Math.hypot(line[1].x - line[0].x, line[1].y - line[0].y) < CUT_MIN) return;
    const nodes = model.alive.peek();
    const onOneSide = nodes.filter((_, place) => sideOf(...line, pointAt(nodeAngle(place, nodes.length), NODES_AT)));
    const groups = [onOneSide, nodes.filter((node) => !onOneSide.includes(node))].map((group) => group.map(({ number }) => number));
    if (groups.every((group) => group.length > 0)) void model.act(`partition ${groups.map((group) => group.join()).join('/')}`);
  };

  const nodes = model.alive.value;
  return (
    <div class="ring">
      {!model.isOpen.value && placeholder}
      <canvas ref={canvas} aria-hidden="true" onPointerDown={begin} onPointerMove={go} onPointerUp={end} onPointerCancel={end} />
      <div role="group" aria-label="Cluster nodes">
        {nodes.map((node, place) => (
          <NodeButton key={node.number} model={model} node={node} place={place} count={nodes.length} />
        ))}
      </div>
    </div>
  );
};
