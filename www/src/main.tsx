// Puts the application together: a source of facts, a model of them, and the views.
import { render } from 'preact';
import { App } from './app.js';
import { PageRing } from './source/page-ring.js';
import { exposed } from './state/global.js';
import { listenToKeys } from './state/keys.js';
import { Model } from './state/model.js';
import { openFromAddress } from './state/start.js';
import './style/colours.css';
import './style/base.css';
import './style/parts.css';
import './style/views.css';
import './style/break-and-ask.css';
import './style/layout.css';
import './style/demo.css';

const page = document.getElementById('app')!;
const still = document.getElementById('still')!.outerHTML;
const source = new PageRing((why) => { model.fail(`The simulation has stopped: ${why}. Reload the page to restart it.`); });
const model = new Model(source);

page.replaceChildren();
render(<App model={model} still={still} />, page);
listenToKeys(model);
window.trilith = exposed(model);
model.session.ready = openFromAddress(model).catch((error: Error) => { model.notice.value = error.message; });
