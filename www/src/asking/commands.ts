// The commands of the demo, for help and completion.
import all from 'virtual:commands';
import { findCommand, matchCommands } from './help.js';

export type Command = (typeof all)[number];

export const commandOf = (line: string): Command | undefined => findCommand(all, line);

export const completionsOf = (line: string): readonly Command[] => matchCommands(all, line);
