// Manages the storage of a page's origin.
import { destroyInOrigin } from '../host/origin-destroy.js';
import type { StorePlatform } from './platform.js';

export const origin: Pick<StorePlatform, 'destroy' | 'persist'> = {
  destroy: destroyInOrigin,
  persist: async () => {
    if (typeof navigator === 'undefined' || !('storage' in navigator)) return false;
    // Workers may look, and not ask.
    const { storage } = navigator;
    return typeof storage.persist === 'function' ? storage.persist() : storage.persisted();
  },
};
