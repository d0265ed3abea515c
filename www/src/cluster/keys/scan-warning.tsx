// A scan misses the keys of a range that has no leader or changes it. Mount this when the scan starts.
import { useRef } from 'preact/hooks';
import type { Browser } from './model.js';

export const ScanWarning = ({ browser }: { browser: Browser }) => {
  const stable = useRef(browser.topology.value);
  if (stable.current !== browser.topology.value) stable.current = undefined;
  return stable.current === undefined ? <p class="small wrong">Leaders changed or were unreachable, so keys may have been missed. Repeat this once the cluster is stable.</p> : null;
};
