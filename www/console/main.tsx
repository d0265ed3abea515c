// Puts the console together. Its parts are in src/cluster, and those that the demo has too, beside that.
import { render } from 'preact';
import { App } from '../src/cluster/app.js';
import { Console } from '../src/cluster/model.js';
import '../src/style/colours.css';
import '../src/style/base.css';
import '../src/style/parts.css';
import '../src/style/views.css';
import '../src/style/break-and-ask.css';
import '../src/style/layout.css';
import '../src/style/console-layout.css';
import '../src/style/console.css';
import '../src/style/key-browser.css';
import '../src/style/key-value.css';

render(<App model={new Console()} />, document.getElementById('app')!);
