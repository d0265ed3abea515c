// The state of the key browser, which outlives its view.
import { batch, computed, signal, type ReadonlySignal, type Signal } from '@preact/signals';
import type { ComponentChild } from 'preact';
import { Keyspace, type Cluster, type Filter, type Name } from '../../source/cluster/keys/keyspace.js';
import { parsePattern } from '../../source/cluster/keys/pattern.js';
import { isReadOnly } from '../../source/cluster/keys/permissions.js';

export class Browser {
  readonly cluster: Cluster;
  readonly keyspace: Signal<Keyspace>;
  readonly search = signal('');
  readonly type = signal('');
  readonly filter = computed((): Filter => ({ pattern: parsePattern(this.search.value), type: this.type.value }));
  readonly layout = signal<'tree' | 'list' | 'largest'>('tree');
  readonly expanded = signal<readonly Name[]>([]);
  readonly selected = signal<Name | undefined>(undefined);
  /** Incremented to reload what is on screen. */
  readonly version = signal(0);
  /** Incremented to repeat a search, which may take long. */
  readonly scanVersion = signal(0);
  readonly dialog = signal<{ title: string; body: ComponentChild } | undefined>(undefined);
  readonly isDialogOpen = signal(false);
  /** Undefined until the node has replied. */
  readonly canWrite = signal<boolean | undefined>(undefined);
  /** Changes when other nodes have to be asked for some keys. */
  readonly topology: ReadonlySignal<string>;

  constructor(cluster: Cluster) {
    this.cluster = cluster;
    this.keyspace = signal(new Keyspace(cluster, 0));
    this.topology = computed(() => {
      const survey = cluster.survey.value;
      return JSON.stringify([survey?.masters, survey?.nodes.map(({ heard }) => heard !== undefined)]);
    });
    cluster.survey.subscribe(() => { this.keyspace.peek().disconnectDownNodes(); });
  }

  open(database: number): void {
    this.keyspace.peek().close();
    batch(() => {
      this.keyspace.value = new Keyspace(this.cluster, database);
      this.selected.value = undefined;
      this.expanded.value = [];
    });
  }

  async checkPermissions(): Promise<void> {
    const keyspace = this.keyspace.peek();
    const canWrite = !await isReadOnly(keyspace, this.cluster.who()?.user ?? 'default');
    if (keyspace === this.keyspace.peek()) this.canWrite.value = canWrite;
  }

  toggle(folder: Name): void {
    const expanded = this.expanded.peek();
    this.expanded.value = expanded.includes(folder) ? expanded.filter((name) => name !== folder) : [...expanded, folder];
  }

  reload(): void {
    this.version.value += 1;
  }

  rescan(): void {
    this.scanVersion.value += 1;
    this.reload();
  }

  showDialog(title: string, body: ComponentChild): void {
    this.dialog.value = { title, body };
    this.isDialogOpen.value = true;
  }

  closeDialog(): void {
    this.isDialogOpen.value = false;
  }
}
