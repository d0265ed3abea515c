// A dialog of the browser's own: it keeps the focus, and Esc closes it.
import type { Signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { Icon } from './icon.js';

export const Dialog = ({ isOpen, title, children }: { isOpen: Signal<boolean>; title: string; children: ComponentChildren }) => {
  const dialog = useRef<HTMLDialogElement>(null);
  const open = isOpen.value;
  useLayoutEffect(() => {
    if (open) dialog.current!.showModal();
    else dialog.current!.close();
  }, [open]);
  const close = (): void => { isOpen.value = false; };
  // The browser reports `close` a frame later, when the dialog may be open again. `cancel` reports Esc at once.
  const onClose = (): void => { if (!dialog.current!.open) close(); };
  return (
    <dialog ref={dialog} aria-label={title} onCancel={close} onClose={onClose} onClick={(event) => { if (event.target === dialog.current) close(); }}>
      <div class="dialog">
        <header>
          <h2>{title}</h2>
          <button type="button" class="button small plain" aria-label="Close" onClick={close}><Icon name="cross" /></button>
        </header>
        {open && children}
      </div>
    </dialog>
  );
};
