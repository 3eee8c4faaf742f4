/** A Vitest reporter that prints each failure when it happens. The default reporter keeps the errors until the end. */
import { relative } from 'node:path';

function print(module, name, errors) {
  const details = errors.map(({ stack, message, diff }) => `${stack ?? message}\n${diff ?? ''}`);
  const firstLine = `${errors[0]?.message}`.split('\n')[0];
  console.log(`\nFAILED: ${relative('.', module.moduleId)}: ${name}: ${firstLine}\n${details.join('\n')}`);
}

export default class FailureReporter {
  onTestCaseResult(test) {
    const { state, errors } = test.result();
    if (state === 'failed') print(test.module, test.fullName, errors);
  }

  onTestModuleEnd(module) {
    const errors = [module, ...module.children.allSuites()].flatMap((one) => one.errors());
    if (errors.length > 0) print(module, 'outside its tests', errors);
  }
}
