// What the keyboard does, wherever it is not typed into a field. The dialog for help shows this very list.
import type { Model } from './model.js';

export interface Key {
  shown: string;
  says: string;
  /** Whether it is this key: in lower case, after `alt+` if Alt is held. */
  is(key: string): boolean;
  press(model: Model, key: string): void;
}

/** Kills a node or brings it back. */
export const killOrRevive = (model: Model, number: number): void => {
  const state = model.alive.peek().find((node) => node.number === number)?.state;
  void model.act(`${state === 'dead' ? 'restart' : 'kill'} ${number}`);
};

/** Cuts a node off from the others; where there is a cut, it is healed. */
export const cutOrHeal = (model: Model, number: number | undefined): void => {
  const isCut = (model.setting.peek()?.partition.length ?? 0) > 0;
  if (isCut) void model.act('heal');
  else void model.act(`partition ${number ?? model.alive.peek()[0]?.number ?? 1}`);
};

/** Shortcuts that inject a fault need Alt, so that no typed text triggers them. */
export const KEYS: readonly Key[] = [
  {
    shown: '1 – 9',
    says: 'select a node',
    is: (key) => /^[1-9]$/.test(key),
    press: (model, key) => {
      const number = Number(key);
      if (model.alive.peek().some((node) => node.number === number)) model.chosen.value = number;
    },
  },
  {
    shown: 'Alt+K',
    says: 'kill or restart the selected node',
    is: (key) => key === 'alt+k',
    press: (model) => {
      const number = model.chosen.peek() ?? model.alive.peek().find(({ state }) => state === 'running')?.number;
      if (number === undefined) return;
      model.chosen.value = number;
      killOrRevive(model, number);
    },
  },
  {
    shown: 'Alt+P',
    says: 'isolate the selected node, or heal the network',
    is: (key) => key === 'alt+p',
    press: (model) => { cutOrHeal(model, model.chosen.peek()); },
  },
  { shown: 'Space', says: 'pause or resume', is: (key) => key === ' ', press: (model) => { model.pause(!model.pace.peek().isPaused); } },
  { shown: '.', says: 'step to the next event', is: (key) => key === '.', press: (model) => { void model.source.step(); } },
  { shown: 'Esc', says: 'clear the selection', is: (key) => key === 'escape', press: (model) => { model.chosen.value = undefined; } },
  { shown: '?', says: 'show this help', is: (key) => key === '?', press: (model) => { model.isHelpOpen.value = true; } },
];

const isTyping = (target: EventTarget | null): boolean =>
  target instanceof HTMLElement && (target.matches('input:not([type=range]), select, textarea') || target.isContentEditable);

/** Space presses what has the focus, as everywhere. */
const isTaken = (key: string, target: EventTarget | null): boolean =>
  key === ' ' && target instanceof HTMLElement && target.matches('button, a, summary, [role=button]');

const nameOf = ({ altKey, key, code }: KeyboardEvent): string => {
  if (!altKey) return key.toLowerCase();
  // On macOS, Option turns a letter into a symbol.
  return `alt+${/^[a-z]$/i.test(key) ? key : code.replace('Key', '')}`.toLowerCase();
};

export const listenToKeys = (model: Model): void => {
  addEventListener('keydown', (event) => {
    if (event.ctrlKey || event.metaKey || isTyping(event.target) || document.querySelector('dialog[open]')) return;
    const pressed = nameOf(event);
    const commandLine = document.querySelector<HTMLElement>('.terminal input');
    // Beside a command line, text is meant for it, wherever the focus is.
    if (commandLine && /^[^ ?]$/u.test(pressed)) {
      commandLine.focus();
      return;
    }
    const key = KEYS.find(({ is }) => is(pressed));
    if (!key || isTaken(pressed, event.target)) return;
    event.preventDefault();
    key.press(model, pressed);
  });
};
